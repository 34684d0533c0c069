// The checks of sweep(). They run with reduced motion.
const all = (selector, root = $('dialog[open]') ?? document.body) => [...root.querySelectorAll(selector)].filter(e => e.checkVisibility())
const tags = list => list.slice(0, 5).map(e => e.cloneNode().outerHTML.slice(0, 120)).join('\n')
const report = found => Object.entries(found).flatMap(([what, lines]) => lines ? lines.split('\n').map(line => `${what}: ${line}`) : []).join('\n')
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

const stops = () => all(CONTROLS).filter(e => e.tabIndex >= 0 && !e.matches(':disabled'))

function showsFocus(e) {
  const s = getComputedStyle(e), box = e.getBoundingClientRect()
  return s.outlineStyle !== 'none' && parseFloat(s.outlineWidth) > 0 && s.outlineColor !== 'rgba(0, 0, 0, 0)' &&
    e.checkVisibility({ opacityProperty: true }) && box.right > 0 && box.bottom > 0 && box.left < innerWidth && box.top < innerHeight
}

// A round of the Tab key leads from the first control through all others, out of the document, and back to the first.
// The page is not drawn meanwhile: a row that moves behind the focus would be missed.
function beginRound() {
  const before = document.activeElement, top = scrollY, frame = requestAnimationFrame, held = []
  const controls = stops(), missed = new Set(controls), ringless = new Set()
  let presses = 0, hasMoved = false, hasLeft = false, isBack = controls.length === 0
  const look = () => {
    const e = document.activeElement
    if (!hasMoved || e === document.body) return
    missed.delete(e)
    if (!showsFocus(e)) ringless.add(e)
    isBack ||= hasLeft && e === controls[0]
  }
  const onkeydown = () => { look(); hasMoved = true }, onfocusout = e => { hasLeft ||= !e.relatedTarget }
  window.requestAnimationFrame = callback => held.push(callback)
  controls[0]?.focus()
  addEventListener('keydown', onkeydown, true)
  addEventListener('focusout', onfocusout, true)
  return {
    /** How often to press Tab before asking again; 0 at the end. The browser has stops of its own, such as boxes that scroll. */
    pressesLeft() {
      look()
      const n = isBack || presses > 2 * controls.length + 10 ? 0 : Math.max(1, missed.size)
      presses += n
      return n
    },
    end() {
      removeEventListener('keydown', onkeydown, true)
      removeEventListener('focusout', onfocusout, true)
      const found = report({
        'not reached by Tab': tags(stops().filter(e => missed.has(e))),
        'no visible focus': tags([...ringless]),
        'focus is trapped': !isBack && tags([document.activeElement]),
      })
      document.activeElement.blur()
      before.focus({ preventScroll: true })
      scrollTo(0, top)
      window.requestAnimationFrame = frame
      for (const callback of held) frame(callback)
      return found
    },
  }
}

const opened = new Set(), swept = new Set()
window.sweep = {
  beginRound,

  check() {
    draw()
    swept.add(location.pathname.slice('/ui/'.length).replace(/\/[^/]+/, '/*'))
    const found = { contrast: contrast() }
    if (matchMedia('(prefers-color-scheme: light)').matches) { // the rest is the same in both schemes
      Object.assign(found, {
        'no name': names(),
        'not by keyboard': tags(unreachable()),
        motion: tags([...animated.splice(0), ...document.getAnimations().filter(a => a.animationName || a.transitionProperty).map(a => a.effect.target)]),
        'scrolls sideways': tags([document.documentElement, $('dialog[open]')].filter(e => e?.scrollWidth > e?.clientWidth)),
      })
    }
    return report(found)
  },

  /** Lists the routes that check() has not seen in this tab. A page that takes a name is two routes. */
  async unswept() {
    const { pages } = await import('/ui/js/main.js'), { parts } = await import('/ui/js/pages/group.js')
    const routes = [
      ...Object.entries(pages).flatMap(([name, page]) => page.length ? [name, name + '/*'] : [name]),
      ...Object.keys(parts).slice(1).map(part => 'groups/*/' + part), // the first is at the group's own address
    ]
    return routes.filter(route => !swept.has(route)).map(route => '/ui/' + route).join(' ')
  },

  /** Opens a kind of sheet that was not seen at this width, and returns its label; '' if none is left. */
  async nextSheet() {
    (await import('/ui/js/act.js')).closeSheet()
    const kind = e => `${innerWidth} ${e.dataset.route} ${e.textContent}`
    const next = all('[data-route]').find(e => !opened.has(kind(e)))
    if (!next) return ''
    opened.add(kind(next))
    next.click()
    await until('the sheet has its data', () => $('#sheet').open && !text('#sheet').includes('Loading…'))
    return next.textContent
  },
}
