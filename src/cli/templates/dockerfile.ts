// The Dockerfile of the default project.
import type { PackageManager } from '../package-managers.js';

const BUILD_STEPS_BY_MANAGER: Readonly<Partial<Record<PackageManager['name'], string>>> = {
  npm: `COPY package*.json .npmrc* *.tgz ./
RUN npm ci
COPY . .
RUN npm run build && npm prune --omit=dev`,
  pnpm: `RUN npm install --global pnpm@12
COPY package.json pnpm-*.yaml .npmrc* *.tgz ./
RUN pnpm install --frozen-lockfile
COPY . .
RUN pnpm run build && pnpm prune --prod`,
};

/** Undefined for a manager whose build steps are not known. */
export function dockerfileFor({ name }: PackageManager): string | undefined {
  const buildSteps = BUILD_STEPS_BY_MANAGER[name];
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
# Started without ${name} or a shell, so that the worker receives SIGTERM.
CMD ["node_modules/.bin/pulsework", "run", "--health-host", "::"]
`;
}
