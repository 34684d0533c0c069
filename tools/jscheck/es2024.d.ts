// Built-ins that the UI's browsers have, and that Debian's TypeScript 4.8 does not declare.

interface Array<T> {
  findLast(test: (item: T, index: number) => unknown): T | undefined
  findLastIndex(test: (item: T, index: number) => unknown): number
  toReversed(): T[]
  toSorted(compare?: (a: T, b: T) => number): T[]
}

interface MapConstructor {
  groupBy<K, T>(items: Iterable<T>, keyOf: (item: T, index: number) => K): Map<K, T[]>
}

interface ObjectConstructor {
  groupBy<K extends PropertyKey, T>(items: Iterable<T>, keyOf: (item: T, index: number) => K): Partial<Record<K, T[]>>
}
