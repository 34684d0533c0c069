// Package harness runs real agents for tests and benchmarks. It builds the binary, reserves ports and
// addresses, starts processes, waits for them, and leaves none behind. No binary of the product links it.
//
// It imports only the standard library, so that the modules beside the main one compile nothing else for it.
package harness
