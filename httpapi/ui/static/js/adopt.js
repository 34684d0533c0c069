// The choice that a form offers once a node has refused to create a group over the data of a deleted one.

export const ADOPT_LABEL = 'Adopt the durable keys, tasks and volumes that the deleted group has left'

/** @param {{ errors?: { field: string }[] } | null} problem */
export const findsKeptData = problem => Boolean(problem?.errors?.some(e => e.field === 'adoptData'))
