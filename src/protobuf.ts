// Entry point `pulsework/protobuf`. Requires the optional peer dependency @bufbuild/protobuf.
export { protobufCodec, protobufFormat, protobufNativeCodec } from './schemas/protobuf-codec.js';
