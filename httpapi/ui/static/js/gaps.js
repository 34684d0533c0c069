// What the cluster lacks for production. Nothing is wrong yet, so the list has no colour, and does not change the verdict.
import { h } from './dom.js'
import { command } from './hint.js'
import { sentence } from './words.js'

/**
 * Draws the gaps of the status, each with the commands that close it; false if there are none.
 * @param {{ code: string, message: string, command: string }[]} [gaps]
 */
export const gapList = (gaps = []) => gaps.length > 0 && h('section', { key: 'gaps', class: 'gaps' },
  h('h2', null, 'Before production'),
  h('ul', null, gaps.map(gap => h('li', null, h('p', null, sentence(gap.message)), h('div', null, gap.command.split('\n').map(command))))))
