// The checks of sweep(). They run with reduced motion.
const all = (selector, root = $('dialog[open]') ?? document.body) => [...root.querySelectorAll(selector)].filter(e => e.checkVisibility())
const tags = list => list.slice(0, 5).map(e => e.cloneNode().outerHTML.slice(0, 120)).join('\n')
const CONTROLS = 'a[href], button, input, select, textarea, summary, [tabindex="0"]'

const animated = [], animate = Element.prototype.animate
Element.prototype.animate = function (...args) {
  animated.push(this)
  return animate.apply(this, args)
}

// What reacts to a pointer must be a stop of the Tab key, or lie in a widget that is one and handles keys.
function unreachable() {
  const inWidget = e => e && (e.onkeydown && (e.tabIndex >= 0 || e.querySelector('[tabindex="0"]')) ||
    e.id && $(`[aria-controls="${e.id}"]`)?.onkeydown || inWidget(e.parentElement))
  return all('*').filter(e => (e.matches(CONTROLS) || e.onclick || e.onpointerdown) && (e.tabIndex < 0 || e.matches('a:not([href], [tabindex])')) && !inWidget(e))
}

// One control of each kind is focused.
function ringless() {
  const before = document.activeElement, kind = e => e ? `${kind(e.parentElement)} ${e.localName}#${e.id}.${e.getAttribute('class')}` : ''
  const found = [...new Map(all(CONTROLS).filter(e => !e.matches(':disabled')).map(e => [kind(e), e])).values()].filter(e => {
    e.focus({ preventScroll: true, focusVisible: true })
    const s = getComputedStyle(e)
    return document.activeElement !== e || s.outlineStyle === 'none' || !parseFloat(s.outlineWidth) || s.outlineColor === 'rgba(0, 0, 0, 0)'
  })
  document.activeElement.blur()
  before.focus({ preventScroll: true })
  return found
}

const opened = new Set()
window.sweep = {
  check() {
    draw()
    const found = { contrast: contrast() }
    if (matchMedia('(prefers-color-scheme: light)').matches) { // the rest is the same in both schemes
      Object.assign(found, {
        'no name': names(),
        'not by keyboard': tags(unreachable()),
        'no visible focus': tags(ringless()),
        motion: tags([...animated.splice(0), ...document.getAnimations().filter(a => a.animationName || a.transitionProperty).map(a => a.effect.target)]),
        'scrolls sideways': tags([document.documentElement, $('dialog[open]')].filter(e => e?.scrollWidth > e?.clientWidth)),
      })
    }
    return Object.entries(found).flatMap(([what, lines]) => lines ? lines.split('\n').map(line => `${what}: ${line}`) : []).join('\n')
  },

  /** Opens a kind of sheet that was not seen at this width, and returns its label; '' if none is left. */
  async nextSheet() {
    (await import('/ui/js/act.js')).closeSheet()
    const kind = e => `${innerWidth} ${e.dataset.route} ${e.textContent}`
    const next = all('[data-route]').find(e => !opened.has(kind(e)))
    if (!next) return ''
    opened.add(kind(next))
    next.click()
    await until('the sheet has its data', () => $('#sheet').open && !text('#sheet').includes('Asking …'))
    return next.textContent
  },
}
