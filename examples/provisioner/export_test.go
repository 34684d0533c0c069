package main

import "net/http"

// Sign makes a signature.
var Sign = sign

// New returns a provisioner, and the function that ends its machines.
func New(images string, keys ...[]byte) (http.Handler, func()) {
	c := newCloud(images, nil)
	return handler(keys, c), c.close
}
