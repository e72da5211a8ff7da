// Command rheo lets you inspect, repair, publish to and consume event streams from a shell. Run `rheo demo` for a
// tour, or `rheo help` for a list of commands.
package main

import (
	"context"
	"os"
	_ "time/tzdata" // for the container image and Windows, which have no time zone files

	"github.com/rheo-go/rheo/cmd/rheo/internal/cli"
)

func main() {
	os.Exit(cli.Run(context.Background(), os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}
