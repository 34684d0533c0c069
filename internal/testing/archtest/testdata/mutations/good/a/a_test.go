package a_test

var rules = []Rule{
	{File: "a.go", With: "x < y", Without: "true"},
}
