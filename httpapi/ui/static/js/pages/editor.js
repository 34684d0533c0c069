// One editor for all kinds that files describe. Its text is only in memory; the address names what was opened.
import { h } from '../dom.js'
import { exported, find, mistake, reviewButton } from '../editor/review.js'
import { toYAML } from '../editor/yaml.js'
import { nameOr } from '../form.js'
import { draw } from '../navigation.js'
import { param, setParams } from '../parts.js'
import { onOtherAuthor, read } from '../store.js'
import { sentence } from '../words.js'

/**
 * @typedef {import('../editor/yaml.js').Description} Description
 * @typedef {import('../editor/review.js').Problem} Problem
 * @typedef {import('../editor/review.js').Ref} Ref
 */

/** @type {Record<string, string>} */
const STARTERS = {
  group: 'kind: template\nname: NAME\nimage: nginx:1.27\n---\nkind: group\nname: NAME\ntemplate: NAME\nminSize: 1\nmaxSize: 3\n',
  template: 'kind: template\nname: NAME\nimage: nginx:1.27\n',
  policy: 'kind: policy\ngroup: GROUP\nname: NAME\ntype: target\nmetric: cpu\ntarget: 70\n',
  cron: 'kind: cron\ngroup: GROUP\nname: NAME\nat: 0 3 * * *\ncommand: [bin/report]\n',
  keyspace: 'kind: keyspace\nname: NAME\nshards: 16\n',
  notifier: 'kind: notifier\nname: NAME\nurlSecret: SECRET\nformat: slack\n',
  pool: 'kind: pool\nname: NAME\nprovider: command\nmax: 5\nresources: {cpu: 4, memoryMiB: 8192}\n',
  'backup-schedule': 'kind: backup-schedule\nname: NAME\nat: 0 3 * * *\ndir: /mnt/backups\nkeep: 14\n',
  acme: 'kind: acme\ndirectory: https://acme-v02.api.letsencrypt.org/directory\nemail: ops@example.com\n',
}

const empty = () => ({
  source: '', // the kind and name that the address asked for
  text: '',
  saved: '', // the text as it was loaded
  loaded: /** @type {Description[]} */ ([]),
  isLoading: false,
  failure: /** @type {{ text: string, retry: () => Promise<void> } | null} */ (null), // of the last load
  problem: /** @type {{ problem: Problem, text: string } | null} */ (null), // of the last plan
  note: '',
  earlier: '', // an edited text that loading has replaced
})

let draft = empty()
onOtherAuthor(() => { draft = empty() })

const isEdited = () => draft.text !== draft.saved
addEventListener('beforeunload', e => { if (isEdited()) e.preventDefault() })

/**
 * Replaces the text by that of some resources, once they are read.
 * @param {string} source
 * @param {(all: Description[]) => Description[]} choose
 * @param {string} starter is the text if there are none
 */
async function load(source, choose, starter = '', note = '') {
  const mine = { ...draft, source, isLoading: true, failure: null, note: '' }
  draft = mine

  try {
    const loaded = choose(await exported())
    const text = toYAML(loaded) || starter
    Object.assign(mine, { loaded, text, saved: text, note, problem: null, earlier: mine.text === mine.saved ? mine.earlier : mine.text })
  } catch (err) {
    Object.assign(mine, { failure: { text: sentence(/** @type {Error} */ (err).message), retry: () => load(source, choose, starter, note) } })
  }
  mine.isLoading = false
  draw()
}

/**
 * Opens a resource; a group comes with its template, policies and crons.
 * @param {Ref} ref
 */
function open({ kind, name }) {
  const choose = (/** @type {Description[]} */ all) => {
    const found = find(all, { kind, name })
    const isPart = (/** @type {Description} */ d) => d.kind === 'template' ? d.name === found?.fields.template : d.fields.group === name
    return all.filter(d => d === found || (found && kind === 'group' && isPart(d)))
  }
  load(`${kind} ${name}`, choose, Object.hasOwn(STARTERS, kind) ? STARTERS[kind].replaceAll('NAME', nameOr(name)) : '')
}

/** @param {Ref[]} applied */
function showApplied(applied) {
  Object.assign(draft, { saved: draft.text, earlier: '' })
  load(draft.source, all => all.filter(d => find(applied, d)), '', 'Applied. The text now shows what the cluster has.')
}

/** Loads the same resources again. */
function reload() {
  const { source, loaded } = draft
  load(source, all => all.filter(d => find(loaded, d)))
}

/** @param {Problem | null} problem */
function keepProblem(problem) {
  draft.problem = problem && { problem, text: draft.text }
}

export function editor() {
  const asked = { kind: param('kind'), name: param('name') }
  const isOther = asked.kind !== '' && `${asked.kind} ${asked.name}` !== draft.source
  if (isOther && !isEdited()) open(asked)

  const oninput = (/** @type {{ target: HTMLTextAreaElement }} */ e) => {
    draft.text = e.target.value
    draft.note = ''
    draw()
  }
  const button = (/** @type {string} */ label, /** @type {() => unknown} */ action) => {
    const onclick = () => {
      action()
      draw()
    }
    return h('button', { key: label, class: 'act', onclick }, label)
  }

  return {
    title: 'Editor',
    body: [
      h('header', { class: 'head' }, h('div', null, h('h1', null, 'Editor'),
        h('p', { class: 'none' }, 'Resources as YAML or JSON, as in the files of ', h('code', null, 'paceline apply'), '. You see the plan first. Removing a document deletes nothing.'))),
      h('div', { class: 'editor' },
        h('div', { key: 'open', class: 'acts' }, chooser(asked)),
        isOther && isEdited() && h('p', { key: 'other', class: 'short', role: 'alert' }, 'The text below has changes that are not applied. ',
          button(`Open ${`${asked.kind} ${asked.name}`.trim()} anyway`, () => open(asked))),
        draft.failure && h('p', { key: 'failure', class: 'short', role: 'alert' }, 'Could not load the resources. ', draft.failure.text, ' ',
          button('Retry', draft.failure.retry)),
        h('textarea', {
          key: 'text', name: 'text', 'aria-label': 'Resources as YAML or JSON', placeholder: draft.isLoading ? '' : 'Open a resource above, or paste documents here.',
          readonly: draft.isLoading, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false', value: draft.text, oninput,
        }),
        draft.problem && mistake(draft.problem.problem, draft.problem.text),
        h('div', { key: 'acts', class: 'acts' }, reviewButton(() => draft, keepProblem, showApplied), draft.loaded.length > 0 && button('Reload', reload)),
        h('p', { key: 'status', class: 'none', role: 'status' }, draft.isLoading ? 'Loading…' : draft.note),
        draft.earlier && h('label', { key: 'earlier', class: 'field' }, 'Your earlier text, which was not applied',
          h('textarea', { name: 'earlier', readonly: true, autocomplete: 'off', spellcheck: 'false', value: draft.earlier }))),
    ],
  }
}

/** @param {Ref} asked */
function chooser(asked) {
  /** @type {Description[]} */
  const all = read('editor.export', { every: 30_000, load: exported }).value ?? []
  const value = `${asked.kind} ${asked.name}`
  const option = (/** @type {string} */ v, /** @type {string} */ text) => h('option', { key: v, value: v, selected: v === value }, text)
  const isOffered = find(all, asked) || (asked.name === '' && Object.hasOwn(STARTERS, asked.kind))

  const onchange = (/** @type {{ target: HTMLSelectElement }} */ e) => {
    const [kind, name] = e.target.value.split(' ')
    setParams({ kind, name })
  }

  return h('label', { class: 'field' }, h('small', null, 'Open'), h('select', { name: 'open', value: isOffered ? value : ' ', onchange },
    option(' ', 'Choose a resource'),
    h('optgroup', { key: 'new', label: 'New' }, Object.keys(STARTERS).map(kind => option(kind + ' ', 'new ' + kind))),
    h('optgroup', { key: 'existing', label: 'Existing' }, all.map(d => option(`${d.kind} ${d.name}`, `${d.kind} ${d.name}`)))))
}
