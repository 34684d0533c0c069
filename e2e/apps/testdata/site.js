#!/usr/bin/node
// A site whose page names a script that only its own version has.
/* eslint-env node */
'use strict'
const http = require('http')
const { WebSocketServer } = require('/usr/share/nodejs/ws')

/** @type {string} */
const asset = `/assets/${process.env.VERSION}.js`

const server = http.createServer((req, res) => {
  const path = String(req.url)
  res.setHeader('Content-Type', 'text/plain')
  res.setHeader('X-Powered-By', 'node')

  if (path === '/text') {
    res.end('compress me\n'.repeat(10000))
  } else if (path === '/page') {
    res.end(asset)
  } else if (path.startsWith('/assets/')) {
    res.statusCode = path === asset ? 200 : 404
    res.end(path)
  } else {
    res.end([path, req.headers['x-forwarded-prefix'], req.headers['x-forwarded-user'], req.headers.authorization].join('|'))
  }
})

new WebSocketServer({ server }).on('connection', (socket, req) => socket.send(`hello ${req.headers['x-forwarded-user']} at ${req.url}`))
server.listen(Number(process.env.PORT), process.env.PACELINE_ADDRESS)
