package a

const (
	hint    = "empty the node's --data-dir, and let the node rejoin"
	other   = "use a --data-dir that is empty except for volumes/"
	warning = "never empty the data directory of n1, but wipe the data directory of n2"
)
