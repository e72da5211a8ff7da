// Command playground serves a page on which you can crash consumers and watch Rheo recover. It is `rheo demo --web`
// without the database drivers, so that it compiles quickly on a new machine.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/rheo-go/rheo/cmd/rheo/demo/playground"
)

func main() {
	address := flag.String("listen", playground.DefaultAddress, "the `address` to listen on; port 0 picks a free port")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := playground.Run(ctx, *address, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "playground:", err)
		os.Exit(1)
	}
}
