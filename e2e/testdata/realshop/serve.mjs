// The web server of the shop and its billing, and their client for other systems.
import { createServer } from 'node:http'
import process from 'node:process'
import { json } from 'node:stream/consumers'

export function serve(handle) {
  createServer(async (request, response) => {
    try {
      response.end(request.method === 'POST' ? JSON.stringify(await handle(await json(request))) : '')
    } catch (error) {
      response.writeHead(500).end(String(error))
    }
  }).listen(process.env.PORT, process.env.PACELINE_ADDRESS)
}

// Posts to another system, and returns whether it has accepted. Only a response below 500 is an answer.
export async function post(path, id, body) {
  const response = await fetch(process.env.PAYMENTS_URL + path, {
    method: 'POST', body: JSON.stringify(body), headers: { 'Content-Type': 'application/json', 'Idempotency-Key': id },
  })
  await response.text()
  if (response.status >= 500) throw new Error(`${path} has responded with ${response.status}`)
  return response.ok
}
