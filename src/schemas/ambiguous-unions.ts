// Finds the Avro unions in which a value that was read from one branch may be written as another.
import {
  unionBranchesOf,
  writerFieldIndex,
  type AvroField,
  type AvroRecord,
  type AvroType,
} from '../core/message/schemas/avro-schema.js';
import { emitWarningOnce } from '../system/process-warning.js';
import { isNamedUnion, locateTypes } from './named-unions.js';
import { fromAvro } from './record-values.js';
import { scalarConverterFor } from './scalar-values.js';
import { conversionCost, findField } from './union-branches.js';

/** How well, at best, a rival type fits a value compared with the value's own type. It is the sign of the added cost. */
const FIT = { better: -1, equal: 0, worse: 1, never: Infinity } as const;

/** Includes a date and a timestamp that a Date cannot hold, and the strings that other types accept. */
const SCALAR_SAMPLES: readonly unknown[] = [true, 0, 2 ** 27, 2n ** 53n, '0', '1000', 'NaN', '1970-01-01'];

/** Whether a record of the union could be written as another of its branches. */
export function hasAmbiguousRecords(union: AvroType): boolean {
  const comparison = new TypeComparison();
  const branches = unionBranchesOf(union);
  return branches.some(
    (own) => own.type === 'record' && branches.some((other) => other !== own && comparison.mayBeWrittenAs(own, other)),
  );
}

/** Warns of the branches that a name cannot tell apart. */
export function warnOfAmbiguousUnions(root: AvroType): void {
  const comparison = new TypeComparison();
  const found = [...locateTypes(root)].flatMap(([union, place]) => {
    const branches = unionBranchesOf(union);
    const sources = branches.filter(({ type }) => type !== 'record' || !isNamedUnion(union));
    for (const own of sources) {
      const rival = branches.find((other) => other !== own && comparison.mayBeWrittenAs(own, other));
      if (rival !== undefined) return `${labelOf(own)} and ${labelOf(rival)} in ${place}`;
    }
    return [];
  });
  if (found.length === 0) return;
  const message = `The Avro codec cannot tell these union branches apart, so it may read one and write the other: ${found.join('; ')}. To keep a branch that is not a record, wrap it in a record in the schema. If the branch does not matter, pass { namedUnions: false } to avroCodec.`;
  emitWarningOnce('PULSEWORK_AMBIGUOUS_UNION', message, message);
}

function labelOf({ name, type, logicalType }: AvroType): string {
  return name === type ? (logicalType ?? name) : name;
}

class TypeComparison {
  readonly #bestFits: Map<AvroType, Map<AvroType, { fit: number; round: number }>> = new Map();
  #round = 0;
  #improvements = 0;

  /** Recursive types depend on their own result, so each pair starts as `never`, and rounds repeat until none improves. */
  mayBeWrittenAs(own: AvroType, rival: AvroType): boolean {
    const known = this.#improvements;
    this.#round++;
    return this.#fit(own, rival) <= FIT.equal || (this.#improvements > known && this.mayBeWrittenAs(own, rival));
  }

  #fit(own: AvroType, rival: AvroType): number {
    if (own === rival) return FIT.equal;
    // Only a record can be recursive.
    if (own.type !== 'record' && rival.type !== 'record') return this.#compare(own, rival);
    const byRival = this.#bestFits.get(own) ?? new Map<AvroType, { fit: number; round: number }>();
    const best = byRival.get(rival) ?? { fit: FIT.never, round: 0 };
    if (best.round === this.#round) return best.fit;
    best.round = this.#round;
    this.#bestFits.set(own, byRival.set(rival, best));
    const fit = this.#compare(own, rival);
    if (fit < best.fit) this.#improvements++;
    best.fit = Math.min(fit, best.fit);
    return best.fit;
  }

  #compare(own: AvroType, rival: AvroType): number {
    if (own.type === 'union') return Math.min(...own.branches.map((branch) => this.#fit(branch, rival)));
    if (rival.type === 'union') return Math.min(...rival.branches.map((branch) => this.#fit(own, branch)));
    if (rival.type === 'record') return this.#compareWithRecord(own, rival);
    if (own.type === 'record' && rival.type === 'map') {
      return combineFits([FIT.worse, ...own.fields.map(({ type }) => this.#fit(type, rival.items))]);
    }
    // An empty array or map fits any type of item.
    if ('items' in own && 'items' in rival && own.type === rival.type) {
      return Math.min(FIT.equal, this.#fit(own.items, rival.items));
    }
    return 'fields' in own || 'items' in own || 'items' in rival ? FIT.never : compareScalars(own, rival);
  }

  #compareWithRecord(own: AvroType, rival: AvroRecord): number {
    if (own.type === 'map') {
      return combineFits([
        FIT.better,
        ...rival.fields.map((field) => Math.min(fitIfMissing(field), this.#fit(own.items, field.type))),
      ]);
    }
    if (own.type !== 'record') return FIT.never;
    // A record that would drop a field always loses.
    if (own.fields.some(({ name }) => findField(rival, name) === undefined)) return FIT.never;
    return combineFits(
      rival.fields.map((field) => {
        const given = own.fields[writerFieldIndex(own, field)];
        return given === undefined ? fitIfMissing(field) : this.#fit(given.type, field.type);
      }),
    );
  }
}

/** Assumes that one part that fits better outweighs all that fit worse. */
function combineFits(parts: readonly number[]): number {
  return parts.includes(FIT.better) && !parts.includes(FIT.never) ? FIT.better : Math.max(FIT.equal, ...parts);
}

function fitIfMissing(field: AvroField): number {
  const isOptional = field.default !== undefined || unionBranchesOf(field.type).some(({ type }) => type === 'null');
  return isOptional ? FIT.worse : FIT.never;
}

/** A union can have hundreds of events with the same fields, so the common pairs need no samples. */
function compareScalars(own: AvroType, rival: AvroType): number {
  if (own.name === rival.name && own.logicalType === rival.logicalType && own.logicalType !== 'decimal') {
    return FIT.equal;
  }
  return own.type === 'null' || rival.type === 'null' ? FIT.never : compareSamples(own, rival);
}

function compareSamples(own: AvroType, rival: AvroType): number {
  let best: number = FIT.never;
  for (const sample of [...SCALAR_SAMPLES, ...samplesOf(own), ...samplesOf(rival)]) {
    const stored = scalarConverterFor(own).toAvro(sample, own);
    if (stored === undefined || (own.asNumber === true && typeof sample === 'bigint')) continue;
    const value = fromAvro(stored, own);
    if (scalarConverterFor(rival).toAvro(value, rival) !== undefined) {
      best = Math.min(best, Math.sign(conversionCost(value, rival) - conversionCost(value, own)));
    }
  }
  return best;
}

function samplesOf(type: AvroType): readonly string[] {
  if (type.type === 'fixed') return [Buffer.alloc(type.size).toString('base64')];
  return type.type === 'enum' ? type.symbols : [];
}
