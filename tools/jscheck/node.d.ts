// The parts of Node.js and of the package ws that the examples use. Only Debian's own
// build of Node.js comes with declarations, and any build must do.

declare module 'node:buffer' {
  export const Buffer: { from(text: string): Uint8Array }
}

declare module 'node:child_process' {
  export function execFile(file: string, args: string[], done: (error: Error | null) => void): void
  export function spawn(file: string, args: string[], options: { cwd: URL; stdio: string[] }): {
    stdin: { write(chunk: string): boolean; end(): void }
    stdout: unknown
  }
  export function spawnSync(file: string, args: string[]): { error?: Error }
}

declare module 'node:crypto' {
  export function timingSafeEqual(a: Uint8Array, b: Uint8Array): boolean
}

declare module 'node:fs' {
  export function readFileSync(path: URL, encoding: 'utf8'): string
}

declare module 'node:http' {
  export interface IncomingMessage {
    method?: string
    url?: string
    headers: Record<string, string | string[] | undefined>
    on(event: 'data', listener: (chunk: Uint8Array) => void): this
    on(event: 'end', listener: () => void): this
  }

  export interface ServerResponse {
    statusCode: number
    readonly writableEnded: boolean
    writeHead(status: number, headers?: Record<string, string>): this
    flushHeaders(): void
    write(chunk: string): boolean
    end(chunk?: string): this
    on(event: 'close', listener: () => void): this
  }

  export interface Server {
    listen(port: number, host?: string): this
    close(): this
  }

  export function createServer(listener: (request: IncomingMessage, response: ServerResponse) => void): Server
}

declare module 'node:process' {
  const process: {
    env: Record<string, string | undefined>
    on(signal: `SIG${string}`, listener: () => void): void
  }
  export default process
}

declare module 'node:readline' {
  export function createInterface(options: { input: unknown }): AsyncIterable<string>
}

declare module 'node:stream/consumers' {
  import { IncomingMessage } from 'node:http'

  export function json(stream: IncomingMessage): Promise<any>
  export function text(stream: IncomingMessage): Promise<string>
}

declare module 'ws' {
  import { IncomingMessage, Server } from 'node:http'

  export interface WebSocket {
    send(message: string): void
    close(code?: number): void
    on(event: 'message', listener: (message: Uint8Array) => void): this
    on(event: 'error', listener: (error: Error) => void): this
    on(event: 'close', listener: () => void): this
  }

  export class WebSocketServer {
    constructor(options: { server: Server; path?: string; maxPayload?: number })
    clients: Set<WebSocket>
    on(event: 'connection', listener: (socket: WebSocket, request: IncomingMessage) => void): this
  }
}
