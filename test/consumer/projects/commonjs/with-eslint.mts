// Lints the sources in lint-cases.json. Compiling this file checks that the plugin fits ESLint's types.
import { readFileSync } from 'node:fs';
import { ESLint } from 'eslint';
import { defineConfig } from 'eslint/config';
import pulsework from 'pulsework/eslint';
import tseslint from 'typescript-eslint';

const config = defineConfig(
  { files: ['*.ts'], languageOptions: { parser: tseslint.parser }, plugins: { pulsework } },
  pulsework.configs.recommended,
  { rules: { 'pulsework/no-environment-read': 'error', 'pulsework/no-unused-outcome': 'error' } },
);
const eslint = new ESLint({ overrideConfigFile: true, overrideConfig: config });
const problems = [];
for (const source of JSON.parse(readFileSync('lint-cases.json', 'utf8')) as string[]) {
  const [result] = await eslint.lintText(source, { filePath: 'case.ts' });
  problems.push(
    result?.messages.map(({ line, ruleId, message }) => ({ line, rule: ruleId?.replace('pulsework/', '') ?? message })),
  );
}
console.log(JSON.stringify(problems));
