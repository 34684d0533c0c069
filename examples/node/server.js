// An HTTP server with WebSockets and server-sent events; see docs/recipes.md.

import { execFile } from 'node:child_process'
import { createServer } from 'node:http'
import process from 'node:process'
import { WebSocketServer } from 'ws'

/** @typedef {import('node:http').IncomingMessage} Request */
/** @typedef {import('node:http').ServerResponse} Response */

const GOING_AWAY = 1001
const instance = process.env.PACELINE_INSTANCE

/** @type {Set<Response>} */
const eventStreams = new Set()

/**
 * @param {Response} response
 * @param {number} status
 * @param {object} body
 */
function sendJSON(response, status, body) {
  response.writeHead(status, { 'Content-Type': 'application/json' })
  response.end(JSON.stringify(body))
}

/**
 * Receives a file.
 * @param {Request} request
 * @param {Response} response
 */
function upload(request, response) {
  let bytes = 0
  request.on('data', (chunk) => {
    bytes += chunk.length
  })
  request.on('end', () => sendJSON(response, 200, { bytes }))
}

/**
 * Waits for a child process, which stands for a PDF converter.
 * @param {Response} response
 */
function report(response) {
  execFile('sleep', ['2'], (error) => {
    if (error) {
      sendJSON(response, 500, { error: error.message })
      return
    }
    sendJSON(response, 200, { report: 'done' })
  })
}

/**
 * Sends an event twice a second, until the client leaves or the server stops.
 * @param {Response} response
 */
function streamEvents(response) {
  response.writeHead(200, { 'Content-Type': 'text/event-stream', 'Cache-Control': 'no-store' })
  response.flushHeaders()
  eventStreams.add(response)

  let count = 0
  const timer = setInterval(() => {
    count++
    if (!response.writableEnded) response.write(`data: ${count}\n\n`)
  }, 500)

  response.on('close', () => {
    clearInterval(timer)
    eventStreams.delete(response)
  })
}

/** @type {Map<string, (request: Request, response: Response) => void>} */
const routes = new Map([
  ['GET /', (_, response) => sendJSON(response, 200, { instance })],
  ['GET /events', (_, response) => streamEvents(response)],
  ['POST /uploads', upload],
  ['POST /reports', (_, response) => report(response)],
])

const server = createServer((request, response) => {
  const route = `${request.method} ${request.url}`
  if (route === 'GET /healthz') {
    response.end('ok\n')
    return
  }

  console.log(`${route} id=${request.headers['x-request-id'] ?? '-'}`)
  const handle = routes.get(route)
  if (!handle) {
    sendJSON(response, 404, { error: 'not found' })
    return
  }
  handle(request, response)
})

const sockets = new WebSocketServer({ server, path: '/echo' })
sockets.on('connection', (socket, request) => {
  console.log(`WebSocket id=${request.headers['x-request-id'] ?? '-'}`)
  socket.on('message', (message) => socket.send(message.toString()))
  socket.on('error', (error) => console.error(error.message))
})

// A drain waits for requests, but not for streams. End them cleanly, so that
// their clients reconnect and reach another instance.
process.on('SIGTERM', () => {
  server.close()
  for (const socket of sockets.clients) socket.close(GOING_AWAY)
  for (const response of eventStreams) response.end()
})

server.listen(Number(process.env.PORT), process.env.PACELINE_ADDRESS)
