// Switches off the update check of `next build`.
export default { experimental: { agentUpgrade: false } };
