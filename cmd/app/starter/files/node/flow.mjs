// Lets a test take requests across keys and groups; see "paceline flow --help".
import { spawn, spawnSync } from 'node:child_process'
import { createInterface } from 'node:readline'

/** @typedef {(turn: any) => unknown} Handler */

/** Pass this as a test's option "skip". */
export const whyNoFlow = spawnSync('paceline', ['flow', '--help']).error ? 'a flow needs paceline on the PATH' : false

/**
 * Fails a reply that main.mjs would refuse, because JSON writes NaN, Infinity and invalid dates as null.
 * @type {(this: any, name: string, value: unknown) => unknown}
 */
function refuseNaN(name, value) {
  const number = this[name] instanceof Date ? this[name].getTime() : value
  if (typeof number === 'number' && !Number.isFinite(number)) {
    throw new RangeError(`"${name}" is ${number}`)
  }
  return value
}

/**
 * Keeps the keys of the services in this folder and in any others, until the test ends.
 * @param {{after: (cleanup: () => unknown) => void}} test
 * @param {Handler} handle
 * @param {string[]} folders
 */
export function startFlow(test, handle, ...folders) {
  const child = spawn('paceline', ['flow', '.', ...folders], { cwd: new URL('.', import.meta.url), stdio: ['pipe', 'pipe', 'inherit'] })
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  test.after(() => child.stdin.end())

  /** @type {Record<string, Handler>} for the groups that handle does not serve */
  const handlers = {}

  /** @param {unknown} value */
  async function exchange(value) {
    child.stdin.write(JSON.stringify(value, refuseNaN) + '\n')
    return JSON.parse((await lines.next()).value ?? '{"error": "paceline flow has ended"}')
  }

  /** @param {object} fields */
  async function step(fields) {
    let line = await exchange(fields)
    while (line.turn) {
      line = await exchange(await (handlers[line.group] ?? handle)(line.turn))
    }
    if (line.error) {
      throw new Error(line.error)
    }
    return line.response
  }

  return {
    handlers,
    /**
     * Returns status, headers, body and text. The fields are group, headers, body and text.
     * @type {(key: string, method: string, path: string, fields?: object) => Promise<any>}
     */
    request: (key, method, path, fields) => step({ key, method, path, ...fields }),
    /**
     * Moves the clock, and runs the alarms, timers and tasks that become due.
     * @type {(seconds: number) => Promise<void>}
     */
    wait: (seconds) => step({ wait: seconds }),
  }
}
