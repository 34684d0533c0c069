bench:
	go test -run 'TestFigures|TestRecord' ./a
