// Package browser tests the web UI and session cookies in a real browser, against a cluster of real nodes.
//
// It is a module of its own, so that what drives the browser is no dependency of
// Paceline. The tests skip where there is no Chromium.
package browser
