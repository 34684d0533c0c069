// Package durablekeys has the words of durable keys that the proxy, the agent, the store and the API share: the path of a
// key's storage, its reads and writes, and their limits. ADR 127 has the design and its guarantee.
package durablekeys
