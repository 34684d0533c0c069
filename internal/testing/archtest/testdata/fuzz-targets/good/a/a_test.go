package a_test

import "testing"

func FuzzRead(f *testing.F) {}
