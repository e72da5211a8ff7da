package demo

import (
	"bytes"
	"compress/gzip"
	_ "embed" // the feed
	"encoding/json"
	"errors"
	"io"
	"time"

	"github.com/rheo-go/rheo"
)

//go:embed earthquakes.ndjson.gz
var feed []byte

// Feed returns a week of real earthquakes in chronological order, as JSON Lines. The data comes from the U.S.
// Geological Survey, and is in the public domain.
func Feed() ([]byte, error) {
	unzip, err := gzip.NewReader(bytes.NewReader(feed))
	if err != nil {
		return nil, err
	}
	lines, err := io.ReadAll(unzip)
	return lines, errors.Join(err, unzip.Close())
}

func readQuakes() ([]rheo.Event, error) {
	lines, err := Feed()
	if err != nil {
		return nil, err
	}
	var events []rheo.Event
	for line := range bytes.Lines(lines) {
		var quake struct {
			ID         string
			Properties struct {
				Net, Type string
				Time      int64 // Unix milliseconds
			}
		}
		if err := json.Unmarshal(line, &quake); err != nil {
			return nil, err
		}
		events = append(events, rheo.Event{
			ID: quake.ID, Key: quake.Properties.Net, Type: quake.Properties.Type, Timestamp: time.UnixMilli(quake.Properties.Time),
			Payload: bytes.TrimSpace(line),
		})
	}
	return events, nil
}
