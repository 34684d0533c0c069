// Lets a test take requests across keys and groups; see "paceline flow --help".
import { spawn, spawnSync } from 'node:child_process'
import { createInterface } from 'node:readline'

/** @typedef {(turn: any) => unknown} Handler */

/** Pass this as a test's option "skip". */
export const whyNoFlow = spawnSync('paceline', ['flow', '--help']).error ? 'a flow needs paceline on the PATH' : false

/**
 * Fails a reply that main.mjs would refuse, because JSON would drop a part of it, or write that as null.
 * @type {(this: any, name: string, value: unknown) => unknown}
 */
function refuseLoss(name, value) {
  const given = this[name] instanceof Date ? this[name].getTime() : value
  const isDropped = ['undefined', 'function', 'symbol'].includes(typeof given)
  if (isDropped || (typeof given === 'number' && !Number.isFinite(given))) {
    throw new TypeError(`${name ? `"${name}" in the reply` : 'the reply'} is ${String(given)}; check the lookup or the return that gives it`)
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

  /** @param {string} json */
  async function exchange(json) {
    child.stdin.write(json + '\n')
    return JSON.parse((await lines.next()).value ?? '{"error": "paceline flow has ended"}')
  }

  /** @param {object} fields */
  async function step(fields) {
    let line = await exchange(JSON.stringify(fields))
    while (line.turn) {
      const reply = await (handlers[line.group] ?? handle)(line.turn)
      line = await exchange(JSON.stringify(reply, refuseLoss))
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
