// A chat over WebSockets. Each room is a durable key; see docs/reference/storage-protocol.md.
//
// A client connects to /rooms/NAME and sends text. It gets the room's last messages, and then each
// new one, as {"number": 7, "text": "hi"}. A message is stored before anybody gets it, so its echo
// is the acknowledgement. When the socket closes, the client connects again.
//
//   npm install
//   paceline deploy rooms . --command /usr/bin/node --arg server.js --shard-key path:2 --durable --check-http /healthz

import { createServer } from 'node:http'
import process from 'node:process'
import { WebSocketServer } from 'ws'

/** @typedef {import('ws').WebSocket} Socket */
/** @typedef {{ path: string, sockets: Set<Socket>, members: Set<Socket>, queue: Promise<void> }} Room */

const HISTORY = 50
const TRY_AGAIN_LATER = 1013

/**
 * The rooms that have sockets, by the path of their storage. A room that moves away and back has another path.
 * @type {Map<string, Room>}
 */
const rooms = new Map()

/**
 * Reads a key's state, or writes a change.
 * @param {string} path
 * @param {object} [change]
 * @returns {Promise<{ revision: number, values: Record<string, any> }>}
 */
async function storage(path, change) {
  const response = await fetch(process.env.PACELINE_STATE + path, {
    method: change ? 'POST' : 'GET',
    headers: { Authorization: `Bearer ${process.env.PACELINE_TOKEN}` },
    body: JSON.stringify(change),
  })
  if (!response.ok) throw new Error(`the storage responded with ${response.status}: ${await response.text()}`)
  return response.json()
}

/**
 * Names a message. The zeros make names sort like numbers.
 * @param {number} number
 */
function nameOf(number) {
  return `message/${String(number).padStart(12, '0')}`
}

/**
 * Sends the history to a socket, which then gets all later messages.
 * @param {Room} room
 * @param {Socket} socket
 */
async function join(room, socket) {
  const { values } = await storage(`${room.path}?prefix=message/`)
  for (const name of Object.keys(values).sort()) socket.send(JSON.stringify(values[name]))
  if (room.sockets.has(socket)) room.members.add(socket)
}

/**
 * Stores a message, deletes the oldest one, and sends the new one to all members.
 * @param {Room} room
 * @param {string} text
 */
async function post(room, text) {
  const { revision, values } = await storage(`${room.path}?name=count`)
  const number = (values.count ?? 0) + 1
  const message = { number, text }

  const changes = { count: number, [nameOf(number)]: message }
  if (number > HISTORY) changes[nameOf(number - HISTORY)] = null
  await storage(room.path, { revision, values: changes })

  for (const member of room.members) member.send(JSON.stringify(message))
}

/**
 * Runs the steps of a room one at a time. A WebSocket cannot respond with 421, and a write that has
 * failed may still take effect. So after any error, all clients connect again, and get the history.
 * @param {Room} room
 * @param {() => Promise<void>} step
 */
function enqueue(room, step) {
  room.queue = room.queue.then(step).catch((error) => {
    console.error(error.message)
    for (const socket of room.sockets) socket.close(TRY_AGAIN_LATER)
  })
}

const server = createServer((request, response) => {
  if (request.url === '/healthz') response.end('ok\n')
  else response.writeHead(426).end('connect with a WebSocket\n')
})

new WebSocketServer({ server, maxPayload: 4096 }).on('connection', (socket, request) => {
  const path = String(request.headers['paceline-shard-state'])
  const room = rooms.get(path) ?? { path, sockets: new Set(), members: new Set(), queue: Promise.resolve() }
  rooms.set(path, room)
  room.sockets.add(socket)

  enqueue(room, () => join(room, socket))
  socket.on('message', (text) => enqueue(room, () => post(room, text.toString())))
  socket.on('error', (error) => console.error(error.message))
  socket.on('close', () => {
    room.sockets.delete(socket)
    room.members.delete(socket)
    enqueue(room, async () => {
      if (room.sockets.size === 0 && rooms.get(path) === room) rooms.delete(path)
    })
  })
})

server.listen(Number(process.env.PORT), process.env.PACELINE_ADDRESS)
