// A request as a line for a POSIX shell. No line has a token or a session in it.

// A terminal obeys control characters when they are pasted, even within quotes, and bidi controls reorder what is shown.
const UNSAFE = /(?:(?!\n)[\p{Cc}\p{Bidi_Control}])+/gu
const printed = text => `'"$(printf '${[...new TextEncoder().encode(text)].map(byte => '\\' + byte.toString(8).padStart(3, '0')).join('')}')"'`

/** Quotes a word, if a shell would not take it as it is. */
export const quote = word => /^[\w@%+:,./-][\w@%+=:,./-]*$/.test(word) ? String(word) : `'${String(word).replaceAll("'", "'\\''").replace(UNSAFE, printed)}'`

/** The request as a command. With piped, the command reads that text, or else the body, from its standard input; with stdin, that file. */
export const asCLI = ({ cli, body, piped, stdin }) =>
  (piped ? `printf %s ${quote(piped === true ? JSON.stringify(body) : piped)} | ` : '') + ['paceline', ...cli].map(quote).join(' ') +
  (stdin ? ' < ' + quote(stdin) : '')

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
