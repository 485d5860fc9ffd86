// The Dockerfile of the default project.
import type { PackageManager } from '../package-managers.js';

function buildStepsFor({ name, version }: PackageManager): string | undefined {
  switch (name) {
    case 'npm':
      return `COPY package*.json .npmrc* *.tgz ./
RUN npm ci
COPY . .
RUN npm run build && npm prune --omit=dev`;
    case 'pnpm':
      // Another version would download the one that the project names.
      return `RUN npm install --global pnpm@${version ?? '12'}
COPY package.json pnpm-*.yaml .npmrc* *.tgz ./
RUN pnpm install --frozen-lockfile
COPY . .
RUN pnpm run build && pnpm prune --prod`;
    case 'yarn':
    case 'bun':
      return undefined;
  }
}

/** Undefined for a manager whose build steps are not known. */
export function dockerfileFor(manager: PackageManager): string | undefined {
  const buildSteps = buildStepsFor(manager);
  if (buildSteps === undefined) return undefined;
  return `FROM node:26 AS build
WORKDIR /app
${buildSteps}

FROM node:26-slim
WORKDIR /app
COPY --from=build /app/package.json ./
COPY --from=build /app/node_modules node_modules
COPY --from=build /app/dist dist
USER node
# In production, the worker does not start without DATABASE_URL.
ENV NODE_ENV=production PULSEWORK_CONFIG=dist/pulsework.config.js
EXPOSE 8081
# Started without ${manager.name} or a shell, so that the worker receives SIGTERM.
CMD ["node_modules/.bin/pulsework", "run", "--health-host", "::"]
`;
}
