// Begins a group's maintenance. It ends where the group's page shows it, in access.js.
import { h } from '../dom.js'
import { flagsOf, form, patchOf } from '../form.js'
import { state } from '../store.js'
import { pathOf } from './shared.js'

const FIELDS = [{ name: 'retryAfter', flag: 'retry-after', label: 'Ask clients to retry after', input: { placeholder: '1m' } }]

/**
 * Offers maintenance; false for a group that has no service, or is in maintenance.
 * @param {{ name: string, service?: object }} g
 */
export function beginMaintenance(g) {
  /** @type {{ group: string }[]} */
  const maintenances = state.maintenances
  if (!g.service || maintenances.some(m => m.group === g.name)) return false

  return form({
    route: 'start-maintenance', group: g.name, label: 'Begin maintenance', title: `Begin maintenance of ${g.name}`,
    values: () => ({}),
    fields: () => FIELDS,
    says: () => h('p', null, `Every request to ${g.name} will get 503 and a maintenance page, until you end the maintenance. Its instances keep running, and autoscaling is suspended.`),
    request: ({ draft, filled, condition }) => ({
      method: 'PUT', path: pathOf(g, 'maintenance'), headers: condition, body: patchOf(draft, filled), cli: ['group', 'maintenance', g.name, ...flagsOf(draft, filled)],
    }),
  })
}
