package dashboard

import (
	"fmt"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jsonscan"
)

// A list of events shows the beginning of each payload, which often lacks what a person looks for. So people can choose
// fields as columns, such as "customer.name, total". This file reads that choice, and fills the cells.

// maxColumns is how many fields the list of events can show.
const maxColumns = 6

// parseColumns returns the fields that a person has chosen for the list of events. A name without a prefix is a field of the payload.
func parseColumns(text string) ([]string, error) {
	var fields []string
	for field := range strings.SplitSeq(text, ",") {
		field = strings.TrimSpace(field)
		if field != "" {
			fields = append(fields, field)
		}
	}
	if len(fields) > maxColumns {
		return nil, fmt.Errorf("%w: the list can show %d fields, not %d", rheo.ErrInvalid, maxColumns, len(fields))
	}
	return fields, nil
}

// eventRow is an event in the list of a stream.
type eventRow struct {
	rheo.Event
	Cells []string // the chosen fields, or else the beginning of the payload
}

// newEventRow returns the row of an event whose payload people may see.
func newEventRow(e rheo.Event, columns []string) eventRow {
	const mostBytes = 4 << 10 // of a payload whose fields the form suggests
	row := eventRow{Event: e}
	for _, field := range columns {
		row.Cells = append(row.Cells, formatField(&e, field))
	}
	if len(columns) == 0 {
		row.Cells = []string{showControls(summarizeJSON(e.Payload))}
	}
	if len(e.Payload) > mostBytes {
		row.Payload = nil
	}
	return row
}

// formatField returns the beginning of the value of a field, or a dash if the event does not have it.
func formatField(e *rheo.Event, field string) string {
	const most = 100
	text := e.ID
	found := true
	if name, ok := strings.CutPrefix(field, "metadata."); ok {
		text, found = e.Metadata[name]
	} else if field != "id" {
		var raw []byte
		var isString bool
		raw, found = jsonscan.Lookup(e.Payload, splitPayloadPath(field))
		text, isString = jsonscan.String(raw)
		if !isString {
			text = summarizeJSON(raw)
		}
	}
	if !found || text == "" {
		return "–"
	}
	return formatLine(shorten(text, most))
}

// splitPayloadPath cuts the name of a field at each dot that has no backslash before it.
func splitPayloadPath(field string) []string {
	if field == "payload" {
		return nil
	}
	const separator = "\x00" // which no payload has
	return strings.Split(strings.NewReplacer(`\\`, `\`, `\.`, ".", ".", separator).Replace(strings.TrimPrefix(field, "payload.")), separator)
}
