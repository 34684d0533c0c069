// Makes the exchanges of TestStandardClientsWithAnIdempotencyKey with fetch, and prints each last response.
import process from 'node:process'
import { gzipSync } from 'node:zlib'

async function post(page, body, headers = {}) {
  const response = await fetch(`${process.argv[2]}/${page}`, { method: 'POST', body, headers: { 'Idempotency-Key': page, ...headers } })
  return `${await response.text()} ${response.status} ${response.headers.get('Idempotent-Replayed') ?? ''}`
}

const form = new FormData()
form.append('item', new Blob(['tea']), 'item.txt')

await post('private', 'x')
console.log(await post('private', 'x', { Authorization: 'Basic YW5uOnRlYQ==' }))
console.log(await post('moved-307', 'x'))
console.log(await post('moved-308', 'x'))
await post('busy', 'x')
console.log(await post('busy', 'x'))
console.log(await post('form', form))
console.log(await post('form', form))
console.log(await post('gzip', gzipSync('{}'), { 'Content-Type': 'application/json', 'Content-Encoding': 'gzip' }))
