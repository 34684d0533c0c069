// Package apps tests the recipes of docs/recipes.md: real Django, Node.js, nginx and gRPC
// on three real nodes, under load. It has tests only; `make test-apps` runs them, and
// DESIGN.md says what they promise.
package apps
