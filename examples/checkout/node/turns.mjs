// The web server of both services.
import { createServer } from 'node:http'
import process from 'node:process'
import { json } from 'node:stream/consumers'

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

    try {
      response.end(JSON.stringify(await handle(await json(request))))
    } catch (error) {
      console.error(error)
      response.writeHead(500).end()
    }
  })

  server.listen(Number(process.env.PORT ?? 8080), process.env.PACELINE_ADDRESS ?? '127.0.0.1')
}
