//go:build !unix

package credentials

const noFollow = 0
