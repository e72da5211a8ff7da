package dashboard

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jsonscan"
)

// The event list shows the start of each payload, which often lacks what the user is looking for. This file lets users
// choose fields to show as columns instead, such as "customer.name, total".

const maxColumns = 6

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

type eventRow struct {
	rheo.Event
	Cells []string // the chosen fields, or else the start of the payload
}

// newEventRow expects an event whose payload has already been through showPayload.
func newEventRow(e rheo.Event, columns []string) eventRow {
	const mostBytes = 4 << 10 // we only keep the payload to suggest field names, so drop large ones
	row := eventRow{Event: e}
	for _, field := range columns {
		row.Cells = append(row.Cells, formatField(&e, field))
	}
	if len(columns) == 0 {
		row.Cells = []string{cmp.Or(showControls(summarizeJSON(e.Payload)), "{}")} // the cell is the row's link
	}
	if len(e.Payload) > mostBytes {
		row.Payload = nil
	}
	return row
}

// formatField returns a field's shortened value, or a dash if the event lacks the field. A name without a prefix refers
// to the payload.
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
	text = formatLine(shorten(text, most))
	if !found || strings.TrimSpace(text) == "" {
		return "–"
	}
	return text
}

// splitPayloadPath splits a field name at every dot that is not escaped with a backslash.
func splitPayloadPath(field string) []string {
	if field == "payload" {
		return nil
	}
	const separator = "\x00" // cannot occur in a payload
	return strings.Split(strings.NewReplacer(`\\`, `\`, `\.`, ".", ".", separator).Replace(strings.TrimPrefix(field, "payload.")), separator)
}
