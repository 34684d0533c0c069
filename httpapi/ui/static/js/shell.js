// A request as a line for a POSIX shell. No line has a token or a session in it.

/** Quotes a word, if a shell would not take it as it is. */
export const quote = word => /^[\w@%+:,./-][\w@%+=:,./-]*$/.test(word) ? String(word) : `'${String(word).replaceAll("'", "'\\''")}'`

/** The request as a command. With piped, the command reads the body from its standard input. */
export const asCLI = ({ cli, body, piped }) => (piped ? `printf %s ${quote(JSON.stringify(body))} | ` : '') + ['paceline', ...cli].map(quote).join(' ')

/** The request for curl. Its body is a value for JSON, a text or a file. The shell fills in the token. */
export function asCurl({ method, path, body, text, file, headers }, origin, needsToken) {
  const all = Object.entries({ ...(body !== undefined && { 'Content-Type': 'application/json' }), ...headers })
  return [
    'curl', method !== 'GET' && '-X ' + method, quote(new URL(origin + path).href),
    origin.startsWith('https:') && '--cacert paceline-ca.pem',
    needsToken && '-H "Authorization: Bearer $PACELINE_TOKEN"',
    ...all.filter(([name]) => !/^(authorization|paceline-session)$/i.test(name)).map(([name, value]) => '-H ' + quote(`${name}: ${value}`)),
    body !== undefined && '-d ' + quote(JSON.stringify(body)),
    text !== undefined && '--data-raw ' + quote(text),
    file && '--data-binary ' + quote('@' + file),
  ].filter(Boolean).join(' ')
}
