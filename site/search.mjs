// The settings of the site's search. VitePress sends the functions under `miniSearch` to the browser as text, so they
// must not refer to anything outside themselves.
export const search = {
  provider: 'local',
  options: {
    detailedView: true,
    _render: render,
    miniSearch: {
      options: { tokenize, processTerm },
      searchOptions: {
        boost: { title: 3, titles: 2, text: 1 },
        boostDocument,
        fuzzy: (term) => (term.length > 5 ? 1 : false),
        prefix: (_term, index, terms) => index === terms.length - 1,
      },
    },
  },
};

/** Leaves out the changelog, because a reader who searches wants today's behaviour. Highlighting would only cost time. */
function render(text, page, markdown) {
  return page.relativePath === 'CHANGELOG.md' ? '' : markdown.render(text.replace(/^```\w+$/gm, '```'), page);
}

/** Replaces synonyms by the manual's terms, in pages and queries alike. A camel case name also counts as its parts. */
function tokenize(text) {
  const synonyms = [
    [/\b(dlqs?|dlt|dead[- ]letter queues?)\b/gi, 'dead letter'],
    [/\b(cron(tab| ?jobs?)?|recurring|repeatable|periodic(ally)?|nightly)\b/gi, 'cron schedule'],
    [/\b(de-?dup\w*|idempoten\w+)\b/gi, 'idempotency duplicate'],
    [/\bthrottl\w+/gi, 'rate limit'],
    [/\b(sagas?|compensat\w+)\b/gi, 'compensate undo'],
    [/\b(postgres|pg)\b/gi, 'postgresql'],
    [/\bk8s\b/gi, 'kubernetes'],
    [/\botel\b/gi, 'opentelemetry'],
    [/\b(auth|authenticat\w+|login)\b/gi, 'authentication'],
    [/\b(ssl|mtls)\b/gi, 'tls'],
    [/\bjwt\b/gi, 'token'],
    [/\bfifo\b/gi, 'ordering'],
    [/\b(gdpr|pii)\b/gi, 'personal data'],
    [/\b(middlewares?|interceptors?)\b/gi, 'plugin'],
    [/\bactivit(y|ies)\b/gi, 'step'],
    [/\b(mock|fake)(s|ing)?\b/gi, 'stub'],
    [/\b(requeue|reprocess)\w*/gi, 'redrive replay'],
    [/\b((web |admin )?ui|gui)\b/gi, 'dashboard'],
    [/\bcli\b/gi, 'command line'],
    [/\b(di|ioc)\b/gi, 'dependency injection'],
    [/\bsse\b/gi, 'server sent events'],
    [/\bllms?\b/gi, 'ai agent'],
    [/\bquick ?start\b/gi, 'getting started'],
    [/\bnoisy neighbou?rs?\b/gi, 'tenant fairness'],
    [/\b(non-?)?determinis\w+/gi, 'determinism'],
    [/\bcancell\w+/gi, 'cancel'],
    [/\b(postgresql|nestjs|bullmq|opentelemetry|typescript|oauth2?)\b/gi, (name) => name.toLowerCase()],
  ];
  const words = synonyms.reduce((result, [from, to]) => result.replace(from, to), text).match(/[\p{L}\p{N}_]+/gu) ?? [];
  return words.flatMap((word) => [...new Set([word, ...word.split(/(?<=[a-z])(?=[A-Z])|_/)])]);
}

/** Drops filler words and endings, so that "retries" finds "retry". */
function processTerm(term) {
  const word = term.toLowerCase();
  if (/^(a|an|and|are|can|do|does|for|how|i|in|is|it|my|of|on|or|the|to|what|why|with)$/.test(word)) return null;
  if (word === 'ordering') return [word, 'order'];
  return word.replace(/(?<=\w{3})ie[sd]$/, 'y').replace(/(?<=\w{3})(ing|ed|es|e|(?<!s)s)$/, '');
}

/** Guides come first. The tables of other tools' terms mention every subject, so they rank with the reference. */
function boostDocument(id) {
  if (/\/(internals|upgrading|examples)\/|CONTRIBUTING/.test(id)) return 0.4;
  return /\/docs\/(guides\/(?!start\/coming-from)|getting-started|concepts)/.test(id) ? 2 : 1;
}
