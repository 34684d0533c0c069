# TestRecord
bench:
	go test -run TestFiguresOfOthers ./a
