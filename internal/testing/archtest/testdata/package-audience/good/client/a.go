// Package client calls the API.
//
// This package is meant for users.
package client
