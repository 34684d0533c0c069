// Package page draws a backtest as one HTML file or one SVG picture. Both are
// self-contained, have no script, and follow the reader's light or dark theme.
//
// It does not use html/template: executing a template keeps the linker from
// dropping unused methods. Every text passes [html.EscapeString] instead.
package page
