package filestore_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/filestore"
)

// Events are saved in the directory, so they survive a restart.
func Example() {
	ctx := context.Background()
	temporary, err := os.MkdirTemp("", "rheo")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = os.RemoveAll(temporary) }()
	dir := filepath.Join(temporary, "shop-data")

	appendOrder := func(id int) error {
		store := filestore.New(dir, nil)
		orders, err := rheo.New(store, nil).EnsureStream(ctx, "orders", nil)
		if err == nil {
			_, err = orders.Append(ctx, rheo.Event{Type: "order.placed", Payload: rheo.JSON(id)})
		}
		return errors.Join(err, store.Close())
	}
	if err := errors.Join(appendOrder(1), appendOrder(2)); err != nil {
		fmt.Println(err)
		return
	}

	store := filestore.New(dir, nil)
	defer store.Close()
	for event, err := range rheo.New(store, nil).Stream("orders").Query(ctx, rheo.Filter{}, nil) {
		if err != nil {
			fmt.Println(err)
			return
		}
		fmt.Printf("%s %s\n", event.Type, event.Payload)
	}
	// Output:
	// order.placed 1
	// order.placed 2
}

// A tool can use the directory while your service is running.
func ExampleJoin() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "rheo")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = os.RemoveAll(dir) }()

	service := filestore.New(dir, nil)
	defer service.Close()
	if _, err := rheo.New(service, nil).EnsureStream(ctx, "orders", nil); err != nil {
		fmt.Println(err)
		return
	}

	tool := filestore.Join(dir, nil) // usually in another process
	defer tool.Close()
	info, err := rheo.New(tool, nil).Stream("orders").Info(ctx)
	fmt.Println(info.Name, err)
	// Output: orders <nil>
}
