// The agent's web server. A handler gets a function that sends a line of a task's progress.
import { createServer } from 'node:http'
import process from 'node:process'
import { json } from 'node:stream/consumers'

export function serve(handle) {
  createServer(async (request, response) => {
    const progress = (value) => response.write(`${JSON.stringify({ progress: value })}\n`)
    try {
      response.end(request.method === 'POST' ? JSON.stringify(await handle(await json(request), progress)) : '')
    } catch (error) {
      console.error(error)
      if (!response.headersSent) response.writeHead(500)
      response.end() // progress without a reply is a failed attempt too
    }
  }).listen(process.env.PORT, process.env.PACELINE_ADDRESS)
}
