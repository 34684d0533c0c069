// Package rolloutapi serves the rollouts and runs of groups.
package rolloutapi
