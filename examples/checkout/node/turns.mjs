// The web server of both services.
import { Buffer } from 'node:buffer'
import { timingSafeEqual } from 'node:crypto'
import { createServer } from 'node:http'
import process from 'node:process'
import { json } from 'node:stream/consumers'

/**
 * Throws on what JSON would change silently. It drops undefined, and a frame without "to" reaches everybody.
 * It writes NaN, Infinity and invalid dates as null, which deletes a value.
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
 * Checks the instance's secret. Without one, as in a debugger, it refuses only web pages.
 * @param {import('node:http').IncomingMessage} request
 */
function isFromNode({ headers }) {
  const secret = Buffer.from(process.env.PACELINE_TURN_SECRET ?? '')
  if (secret.length === 0) {
    return headers.origin === undefined
  }
  const given = Buffer.from(String(headers['paceline-shard-secret'] ?? ''))
  return given.length === secret.length && timingSafeEqual(given, secret)
}

/**
 * Passes each turn to handle.
 * @param {(turn: any) => object | Promise<object>} handle
 */
export function serve(handle) {
  const server = createServer(async (request, response) => {
    if (request.method !== 'POST') { // a health check
      response.end()
      return
    }
    if (!isFromNode(request)) {
      response.writeHead(403).end()
      return
    }

    try {
      response.end(JSON.stringify(await handle(await json(request)), refuseLoss))
    } catch (error) {
      console.error(error)
      response.writeHead(500).end()
    }
  })

  server.listen(Number(process.env.PORT ?? 8080), process.env.PACELINE_ADDRESS ?? '127.0.0.1')
}
