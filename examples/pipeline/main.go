// Pipeline writes the events of a group to files, a thousand at a time, and finishes them when their file is complete.
//
//	go run ./pipeline --dir archive
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/examples/internal/demo"
)

func main() { demo.Main(run) }

// archive calls write for up to a thousand events at a time, until ctx ends.
func archive(ctx context.Context, group *rheo.Group, write func([]*rheo.Delivery) error) error {
	receiver := rheo.NewReceiver(group, &rheo.ReceiverOptions{MaxInFlight: 1000})
	defer receiver.Close()
	for {
		events, err := receiver.Receive(ctx, 1000)
		if err != nil {
			return err
		}
		if err := receiver.Settle(ctx, write(events), events...); err != nil {
			log.Printf("these events will be redelivered: %v", err)
		}
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	flags := flag.NewFlagSet("pipeline", flag.ContinueOnError)
	url := demo.StoreFlag(flags)
	dir := flags.String("dir", "archive", "the directory for the files")
	if err := flags.Parse(args); err != nil {
		return err
	}
	return demo.WithStore(ctx, *url, func(s *demo.Store) error {
		readings, err := s.Client.EnsureStream(ctx, "readings", nil)
		if err != nil {
			return err
		}
		group, err := readings.EnsureGroup(ctx, "archive", nil)
		if err != nil {
			return err
		}
		if err := appendReadings(ctx, readings); err != nil {
			return err
		}
		err = archive(ctx, group, func(events []*rheo.Delivery) error {
			fmt.Fprintf(out, "%d events from %s on\n", len(events), events[0].ID)
			return writeFile(*dir, events)
		})
		if errors.Is(err, context.Canceled) {
			return nil
		}
		return err
	})
}

// appendReadings appends events with the same IDs each time, so a second run adds none.
func appendReadings(ctx context.Context, readings *rheo.Stream) error {
	events := make([]rheo.Event, 2500)
	for i := range events {
		events[i] = rheo.Event{ID: fmt.Sprint("reading-", i), Payload: rheo.JSON(i)}
	}
	_, err := readings.Append(ctx, events...)
	return err
}

// writeFile writes one event a line. If the events come again after a crash, the file gets the same name and is replaced.
func writeFile(dir string, events []*rheo.Delivery) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	file, err := os.OpenFile(filepath.Join(dir, events[0].ID+".ndjson"), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	encoder := json.NewEncoder(file)
	for _, d := range events {
		err = errors.Join(err, encoder.Encode(d.Event))
	}
	return errors.Join(err, file.Sync(), file.Close())
}
