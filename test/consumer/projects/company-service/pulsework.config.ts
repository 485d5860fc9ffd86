// A service on the company's package.
import { withPlatform, type BlobStore } from '@acme/platform';
import { Container } from 'inversify';
import { handlers } from './handlers.js';

const unused = () => Promise.reject(new Error('the payloads are small'));
export const blobs: BlobStore = { put: unused, get: unused };
export const platform = { container: new Container(), blobs, sendError: async () => undefined };

export default withPlatform({ handlers }, platform);
