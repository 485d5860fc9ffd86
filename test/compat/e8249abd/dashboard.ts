// Release e8249abd added fields to the dashboard's answers, but no route.
export {};
await import('../1a0a6bcc/dashboard.js');
