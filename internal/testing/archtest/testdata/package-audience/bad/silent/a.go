// Package silent does not say for whom it is.
package silent
