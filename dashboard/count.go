package dashboard

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"net/url"
	"slices"

	"github.com/rheo-go/rheo"
)

// A confirmation's form lists the events that it has counted. The action applies to those of them that its selection still
// matches, so it can do less than its button says, but never anything else.

// The form's hidden fields, besides the ticket.
const (
	groupField   = "group-id" // from identifyGroup
	countedField = "counted"  // from encodePositions
	stateField   = "state"    // a fingerprint of what else the confirmation has relied on
)

// maxCounted is the most events that a form lists, which takes about 400 KB if they are scattered.
const maxCounted = maxDeadLetters

var errIncomplete = fmt.Errorf("%w: the form is incomplete; go back and start again", rheo.ErrInvalid)

// identifyGroup tells a group from a later one with the same name, whose events have the same positions.
func identifyGroup(g *rheo.GroupInfo) string {
	return fingerprint(fmt.Sprint(g.ID, " ", g.CreatedAt.UnixMicro()))
}

// newFields returns the hidden fields of a form that works once.
func newFields(g *rheo.GroupInfo, counted []position) url.Values {
	return url.Values{ticketField: {string(newTicket())}, groupField: {identifyGroup(g)}, countedField: {encodePositions(counted)}}
}

// newSteadyFields is like newFields, for a live page. The ticket changes with the group's dead letters, because a trial may
// redrive another event than the counted one.
func newSteadyFields(g *rheo.GroupInfo, s *selection, counted []position) url.Values {
	fields := newFields(g, counted)
	subject := s.query().Encode() + fields.Get(groupField) + fields.Get(countedField) + fmt.Sprint(" ", g.DeadLetters, g.LastFailedAt.UnixMicro())
	fields.Set(ticketField, string(newSteadyTicket(subject)))
	return fields
}

func positionsOf(failures []failure) []position {
	positions := make([]position, len(failures))
	for i := range failures {
		positions[i] = failures[i].position
	}
	return positions
}

func comparePositions(a, b position) int {
	return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Sequence, b.Sequence))
}

// encodePositions writes the differences between the sorted positions as varints, in Base64.
func encodePositions(positions []position) string {
	var data []byte
	var last position
	for _, at := range slices.SortedFunc(slices.Values(positions), comparePositions) {
		data = binary.AppendVarint(data, int64(at.Partition-last.Partition))
		data = binary.AppendVarint(data, at.Sequence-last.Sequence)
		last = at
	}
	return base64.RawURLEncoding.EncodeToString(data)
}

func decodePositions(text string) (map[position]bool, error) {
	data, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil {
		return nil, errIncomplete
	}
	var steps []int64
	for len(data) > 0 {
		step, size := binary.Varint(data)
		if size <= 0 || len(steps) == 2*maxCounted {
			return nil, errIncomplete
		}
		steps = append(steps, step)
		data = data[size:]
	}
	positions := make(map[position]bool)
	var at position
	for i := 1; i < len(steps); i += 2 {
		at.Partition += int(steps[i-1])
		at.Sequence += steps[i]
		positions[at] = true
	}
	return positions, nil
}
