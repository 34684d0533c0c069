// A shopping cart. Each cart is a durable key, and each request to it is a turn.
//
// "paceline docs turns" lists the fields of a turn and of its reply.
// Any client can name any cart, so a real shop would check the turn's headers.

/** @typedef {{kind: string, method: string, body: any, values: {items?: string[]}}} Turn */
/** @typedef {{values?: object, alarm?: number, status?: number, body?: unknown}} Reply */

const DAY = 24 * 60 * 60

/**
 * Returns the response and the changes to the cart, which Paceline commits exactly once.
 * @param {Turn} turn
 * @returns {Reply}
 */
export function handle(turn) {
  const items = turn.values.items ?? []

  if (turn.kind === 'alarm') { // nothing was added for a day
    return { values: { items: null } }
  }
  // Refuse an unknown message, so that it waits for a version that knows it.
  // It holds up later messages between the same two keys.
  if (turn.kind !== 'request') {
    return { status: 400 }
  }
  if (turn.method !== 'POST') {
    return { body: { items } }
  }

  const name = turn.body?.name
  if (typeof name !== 'string') {
    return { status: 400, body: { error: 'an item needs a name' } }
  }

  items.push(name)
  return { values: { items }, alarm: DAY, body: { items } }
}
