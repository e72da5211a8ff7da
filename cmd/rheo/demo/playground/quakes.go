package playground

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/cmd/rheo/demo"
)

// quake is the payload of an event.
type quake struct {
	Place     string    `json:"place"`
	Magnitude any       `json:"magnitude"` // a number, unless the event is broken
	Longitude float64   `json:"longitude"`
	Latitude  float64   `json:"latitude"`
	Time      time.Time `json:"time"`
	Number    int64     `json:"number"` // 1, 2, 3 ... in the order of arrival
}

// distance matches a place name's prefix, such as "37km NNE of ".
var distance = regexp.MustCompile(`^\d+km \w+ of `)

// readWeek returns the week's earthquakes that were strong enough to feel.
func readWeek() ([]quake, error) {
	const weakest = 2.4
	lines, err := demo.Feed()
	if err != nil {
		return nil, err
	}
	var week []quake
	for line := range bytes.Lines(lines) {
		var feature struct {
			Properties struct {
				Mag   float64
				Place string
				Time  int64 // Unix milliseconds
			}
			Geometry struct{ Coordinates [2]float64 }
		}
		if err := json.Unmarshal(line, &feature); err != nil {
			return nil, err
		}
		p := feature.Properties
		at := feature.Geometry.Coordinates
		if p.Mag >= weakest {
			week = append(week, quake{
				Place: distance.ReplaceAllString(p.Place, ""), Magnitude: p.Mag, Longitude: at[0], Latitude: at[1],
				Time: time.UnixMilli(p.Time).UTC(),
			})
		}
	}
	return week, nil
}

// newEvent uses the town as the key, so that each town gets its warnings in order.
func newEvent(q *quake) rheo.Event {
	town, _, _ := strings.Cut(q.Place, ",")
	return rheo.Event{Type: "earthquake", Key: town, Payload: rheo.JSON(q)}
}

func describeQuake(q *quake) string {
	if magnitude, ok := q.Magnitude.(float64); ok {
		return fmt.Sprintf("M %.1f, %s", magnitude, q.Place)
	}
	return fmt.Sprintf("M “%s”, %s", q.Magnitude, q.Place)
}
