// Package jsonbody decodes the JSON body of a request strictly, and reports all of its errors at once.
package jsonbody
