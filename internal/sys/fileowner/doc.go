// Package fileowner reads the owner of a file on the systems that have numeric users, so that its
// callers also compile for Windows.
package fileowner
