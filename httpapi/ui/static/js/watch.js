// The watch that follows a successful rollout, in words. Pure.

/**
 * @typedef {{ requests: number, errors: number, p99: string }} Measurement
 * @typedef {{ state: string, since: string, until: string, outcome?: string, new?: Measurement, old?: Measurement }} Watch
 * @typedef {{ watch?: Watch }} Rollout
 */

/**
 * Reports whether a rollout's watch is in progress.
 * @param {Rollout} rollout
 */
export const isWatched = rollout => ['watching', 'comparing'].includes(rollout.watch?.state ?? '')

/**
 * Reports whether a rollout's watch has found harm, or signs of it.
 * @param {Rollout} rollout
 */
export const hasFailedWatch = rollout => ['rolled_back', 'reported'].includes(rollout.watch?.state ?? '')

/**
 * Completes "The rollout of v2 succeeded".
 * @param {Rollout} rollout
 * @returns {string}
 */
export function watchClause(rollout) {
  /** @type {Record<string, string>} */
  const clauses = {
    watching: ' and is being watched',
    comparing: ' and is being compared with the old version',
    passed: ' and passed its watch',
    rolled_back: ', but was rolled back later',
    reported: ', but showed signs of harm',
    ended: ', and its watch ended early',
  }
  return clauses[rollout.watch?.state ?? ''] ?? ''
}

/**
 * Says what ends a watch that is in progress, or what is left to do after it.
 * @param {Rollout} rollout
 * @param {string} from the name of the old version
 * @param {(at: string) => string} formatTime
 * @returns {string}
 */
export function watchGate({ watch }, from, formatTime) {
  switch (watch?.state) {
    case 'watching':
      return `Errors, latency and out-of-memory kills are watched until ${formatTime(watch.until)}.`
    case 'comparing':
      return `One instance of ${from} runs beside the group. The group is rolled back only if that instance does better.`
    case 'reported':
      return 'It was not rolled back automatically. Check whether the group works.'
    default:
      return ''
  }
}
