// The config file of the drill's workers.
import { openShop, type ShopSettings } from './shop.js';

const { config, pool } = openShop(JSON.parse(process.env['SHOP_SETTINGS'] ?? '{}') as ShopSettings);

export default { ...config, onStop: () => pool.end() };
