package a_test

var rules = []Rule{
	{File: "a.go", With: "x <= y", Without: "true"},
	{File: "a.go", With: "x", Without: "true"},
	{File: "gone.go", With: "x < y", Without: "true"},
	{File: "a.go", With: text, Without: "true"},
}
