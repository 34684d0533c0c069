// Command rowserver is a database of one file, for an image that has nothing else.
package main

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"strings"
	"time"
)

const file = "/data/rows"

func main() {
	var err error
	switch os.Args[1] {
	case "serve":
		err = http.ListenAndServe(":"+os.Getenv("PORT"), http.HandlerFunc(health))
	case "dump":
		rows, _ := os.ReadFile(file) // none at first
		_, err = os.Stdout.Write(rows)
	case "load":
		rows, _ := io.ReadAll(os.Stdin)
		err = os.WriteFile(file, rows, 0o600)
	case "dial":
		_, err = net.DialTimeout("tcp", os.Args[2], 30*time.Second)
	case "describe":
		fmt.Println(net.Interfaces())
		fmt.Println(os.Environ())
	}

	if err != nil {
		log.Fatal(err)
	}
}

func health(w http.ResponseWriter, _ *http.Request) {
	if rows, _ := os.ReadFile(file); strings.Contains(string(rows), "corrupt") {
		w.WriteHeader(http.StatusInternalServerError)
	}
}
