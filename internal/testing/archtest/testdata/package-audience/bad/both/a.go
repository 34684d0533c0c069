// Package both says both.
//
// This package is meant for users.
// This package is not meant for users. Its exported names are only kept compatible.
package both
