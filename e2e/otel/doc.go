// Package otel tests that traces go through turns, with OpenTelemetry's own library in the client and in the program.
//
// It is a module of its own, so that the library is no dependency of Paceline.
package otel
