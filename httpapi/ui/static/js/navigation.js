// Redrawing and navigation. Every module may need them, so this one imports
// nothing: main.js, which imports all the others, attaches the view at startup.

/**
 * @typedef {object} View
 * @property {() => void} draw updates the document to match the state and the URL
 * @property {() => void} closeDialog closes the search or help dialog
 * @property {() => void} closeSheet closes the confirmation sheet, and redraws
 */

/** @type {View} */
let view

/**
 * Sets the view that draw and go act on. It must be called before either.
 * @param {View} attached
 */
export function attach(attached) {
  view = attached
}

/** Redraws everything that is out of date. */
export function draw() {
  view.draw()
}

/**
 * Navigates to a URL of the UI without loading the document again.
 * @param {string} href
 * @param {{ replace?: boolean }} options replace overwrites the current history entry
 */
export function go(href, { replace = false } = {}) {
  const url = new URL(href, location.href)
  const isOtherPage = url.pathname !== location.pathname

  if (replace || url.href === location.href) history.replaceState(null, '', href)
  else history.pushState(null, '', href)

  view.closeDialog()
  if (isOtherPage) {
    view.closeSheet()
    scrollTo(0, 0)
    document.getElementById('page')?.focus({ preventScroll: true })
  } else {
    view.draw()
  }

  if (location.hash && !replace) {
    document.getElementById(location.hash.slice(1))?.scrollIntoView({ block: 'center' })
  }
}
