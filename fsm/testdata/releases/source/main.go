// This program prints the directory with a release's source, for scripts:
//
//	go run ./fsm/testdata/releases/source 97b98e1
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/pacelinehq/paceline/internal/testing/release"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: go run ./fsm/testdata/releases/source RELEASE")
	}
	r, err := release.Find(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}

	dir, err := r.Source(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(dir)
}
