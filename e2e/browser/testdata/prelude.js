// What the statements given to drive() can use.
const { draw, go } = await import('/ui/js/navigation.js'), { link, sleep } = await import('/ui/js/net.js')
const store = await import('/ui/js/store.js'), { state } = store
const $ = selector => document.querySelector(selector)
const text = selector => $(selector)?.textContent ?? ''

async function until(what, holds) {
  for (let i = 0; i < 2000; i++, await sleep(20)) if (await holds()) return
  throw new Error(`never: ${what}\n${document.body.innerText.slice(0, 600)}\n${text('#sheet')}`)
}

function same(got, want) {
  if (JSON.stringify(got) !== JSON.stringify(want)) throw new Error(`got ${JSON.stringify(got)}, want ${JSON.stringify(want)}`)
}

function type(selector, value) {
  $(selector).value = value
  $(selector).dispatchEvent(new Event('input', { bubbles: true }))
}

async function visit(path, ready) {
  if (path) go(path)
  await until(`${path} has its data`, () => $(ready || 'h1') && !text('#page').includes('Loading…'))
}

async function openSheet(route) {
  await until('the act ' + route, () => $(`[data-route=${route}]`))
  $(`[data-route=${route}]`).click()
}

const confirm = () => $('#sheet [type=submit]').click()

async function signIn(token) {
  type('#token', token)
  $('.login button').click()
  await until('signed in', () => $('.view'))
}

/** Has handle(pass, options) answer the requests whose address ends with a text. */
function intercept(end, handle) {
  const real = fetch
  window.fetch = (url, options) => url.endsWith(end) ? handle(() => real(url, options), options) : real(url, options)
}
