package mongostore

import (
	"encoding/json"
	"hash/fnv"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/rheo-go/rheo/store"
)

// The payload index has one number for each value in the payload and the metadata of an event: a hash of its path and the value.
// So the index stays small, and works for every JSON value. Two values can have the same hash, so a query checks what it finds.
//
// The hashes are stored in commit.Hashes. So the hash of a value must never change, or queries and filters miss events.

// incomplete is in place of the hashes of an event with too many values. Every search finds commits that have it.
const incomplete int64 = 0

const (
	// maxHashes is the largest number of hashes for one event, and maxDepth the deepest value that has one.
	maxHashes = 200
	maxDepth  = 16
)

// hashValues returns the hashes of all values in the events, sorted and without repeats.
func hashValues(events []entry) []int64 {
	var h hasher
	for i := range events {
		h.left = maxHashes
		for _, m := range events[i].Metadata {
			h.add("m", []string{m.Name}, "s"+m.Value)
		}
		h.addPayload(events[i].Payload)
	}
	slices.Sort(h.hashes)
	return slices.Compact(h.hashes)
}

// wantedHashes returns the hashes that a commit can have if one of its events meets the predicate, which is an = or in.
func wantedHashes(p *store.Predicate) []int64 {
	kind := "p"
	if p.Field == "metadata" {
		kind = "m"
	}
	hashes := []int64{incomplete}
	for _, v := range p.Values {
		hashes = append(hashes, hashValue(kind, p.Path, scalarText(v)))
	}
	return hashes
}

// hashValue returns the hash of a value. Kind is "m" for metadata and "p" for the payload.
func hashValue(kind string, path []string, value string) int64 {
	h := fnv.New64a()
	for _, part := range append([]string{kind}, path...) {
		_, _ = h.Write([]byte(part + "\x00")) // never fails
	}
	_, _ = h.Write([]byte("\x01" + value))
	if sum := int64(h.Sum64()); sum != incomplete {
		return sum
	}
	return 1
}

// hasher collects hashes.
type hasher struct {
	hashes []int64
	left   int // how many more the present event can have
}

func (h *hasher) add(kind string, path []string, value string) {
	if h.left == 0 {
		h.hashes = append(h.hashes, incomplete)
		return
	}
	h.left--
	h.hashes = append(h.hashes, hashValue(kind, path, value))
}

func (h *hasher) addPayload(payload string) {
	d := json.NewDecoder(strings.NewReader(payload))
	d.UseNumber()
	if err := h.addNext(d, nil); err != nil {
		h.hashes = append(h.hashes, incomplete) // the client accepts only valid JSON, so this does not happen
	}
}

// addNext reads the next value and adds everything in it. If an object has the same name twice, both values are added.
func (h *hasher) addNext(d *json.Decoder, path []string) error {
	token, err := d.Token()
	if err != nil {
		return err
	}
	delimiter, isComposite := token.(json.Delim)
	if !isComposite {
		if len(path) > maxDepth {
			h.left = 0
		}
		h.add("p", path, scalarText(token))
		return nil
	}
	for i := 0; d.More(); i++ {
		name := strconv.Itoa(i)
		if delimiter == '{' {
			token, err := d.Token()
			if err != nil {
				return err
			}
			name = token.(string)
		}
		if err := h.addNext(d, append(path, name)); err != nil {
			return err
		}
	}
	_, err = d.Token()
	return err
}

// scalarText returns the same text for two values if and only if they are equal. Numbers are equal if they have the same value, such
// as 1.50 and 15e-1.
func scalarText(v any) string {
	switch v := v.(type) {
	case string:
		return "s" + v
	case bool:
		return "b" + strconv.FormatBool(v)
	case json.Number:
		return "n" + normalizeNumber(string(v))
	}
	return "null"
}

// normalizeNumber writes a JSON number as its digits without zeros at both ends, and an exponent: "1.50" and "15e-1" become
// "15e-1".
func normalizeNumber(n string) string {
	digits, negative := strings.CutPrefix(n, "-")
	exponent := 0
	if at := strings.IndexAny(digits, "eE"); at >= 0 {
		var err error
		if exponent, err = strconv.Atoi(digits[at+1:]); err != nil {
			exponent = math.MaxInt32 // no useful number is that large, so they may all have the same hash
		}
		digits = digits[:at]
	}
	whole, fraction, _ := strings.Cut(digits, ".")
	exponent -= len(fraction)
	digits = strings.TrimLeft(whole+fraction, "0")
	for strings.HasSuffix(digits, "0") {
		digits = digits[:len(digits)-1]
		exponent++
	}
	switch {
	case digits == "":
		return "0"
	case negative:
		digits = "-" + digits
	}
	return digits + "e" + strconv.Itoa(exponent)
}
