// Package jsonbody decodes the JSON body of a request strictly, and reports all of its errors at once. It also keeps the
// fields that an older client does not know.
package jsonbody
