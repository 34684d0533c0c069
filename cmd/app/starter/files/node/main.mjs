#!/usr/bin/env node
// The web server, which passes each turn to handler.mjs.
import { Buffer } from 'node:buffer'
import { timingSafeEqual } from 'node:crypto'
import { createServer } from 'node:http'
import process from 'node:process'
import { json } from 'node:stream/consumers'

import { handle } from './handler.mjs'

/**
 * Throws on NaN, Infinity and invalid dates. JSON would write them as null, which deletes a value.
 * @type {(this: any, name: string, value: unknown) => unknown}
 */
function refuseNaN(name, value) {
  const number = this[name] instanceof Date ? this[name].getTime() : value
  if (typeof number === 'number' && !Number.isFinite(number)) {
    throw new RangeError(`"${name}" in the reply is ${number}`)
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

const server = createServer(async (request, response) => {
  if (request.method !== 'POST') {
    response.writeHead(request.url === '/healthz' ? 200 : 404).end()
    return
  }
  if (!isFromNode(request)) {
    response.writeHead(403).end()
    return
  }

  try {
    const reply = await handle(await json(request))
    response.end(JSON.stringify(reply, refuseNaN))
  } catch (error) {
    console.error(error)
    response.writeHead(500).end()
  }
})

server.listen(Number(process.env.PORT ?? 8080), process.env.PACELINE_ADDRESS ?? '127.0.0.1')
