// What must stop before a variant drops its schema. A worker that outlives its tables warns about each store call.

export const runningEngines: AsyncDisposableStack = new AsyncDisposableStack();
