package fsm

const stored = "start it with an empty --data-dir"
