//go:build !linux

package app

func dropLineage() {}
