package a

import (
	"crypto/sha256"
	"fmt"
)

var sum = sha256.Sum256(fmt.Appendf(nil, "%q", "a"))
