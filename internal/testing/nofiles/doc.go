// Package nofiles lets a test run out of file descriptors.
package nofiles
