#!/usr/bin/env node
// The web server, which passes each turn to handler.mjs.
import { Buffer } from 'node:buffer'
import { timingSafeEqual } from 'node:crypto'
import { createServer } from 'node:http'
import process from 'node:process'
import { text } from 'node:stream/consumers'

import { handle } from './handler.mjs'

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
 * Returns the reply to a turn, or undefined if the handler has failed.
 * @param {string} turn
 */
async function run(turn) {
  try {
    return JSON.stringify(await handle(JSON.parse(turn)), refuseLoss)
  } catch (error) {
    console.error(error)
  }
}

/**
 * Runs the turns of a batch side by side, and sends each reply after its turn's label.
 * @param {string} batch
 * @param {import('node:http').ServerResponse} response
 */
async function respondToBatch(batch, response) {
  const turns = batch.trimEnd().split('\n').map(async (line) => {
    const space = line.indexOf(' ')
    const reply = await run(line.slice(space))
    response.write(`${line.slice(0, space)} ${reply ?? 'failed'}\n`)
  })
  await Promise.all(turns)
  response.end()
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

  const body = await text(request).catch(() => '') // the node may close the connection
  if (request.headers['content-type'] === 'text/x-paceline-batch') {
    await respondToBatch(body, response)
    return
  }
  const reply = await run(body)
  response.statusCode = reply === undefined ? 500 : 200
  response.end(reply)
})

server.listen(Number(process.env.PORT ?? 8080), process.env.PACELINE_ADDRESS ?? '127.0.0.1')
