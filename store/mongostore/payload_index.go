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

// The payload index contains one hash for each value in an event's payload and metadata, computed from the value and
// its path. Hashing keeps the index small and works for any JSON value. Because hashes can collide, queries recheck the
// events that they find.
//
// The hashes are stored in commit.Hashes, so the hash function must never change, or queries and filters would miss
// events.

// incomplete is a special hash that marks a commit in which some values were not hashed. Every search matches it.
const incomplete int64 = 0

const (
	// maxHashes limits the hashes per event, and maxDepth limits the nesting depth of hashed values.
	maxHashes = 200
	maxDepth  = 16
)

// hashValues returns the sorted, distinct hashes of all values in the events.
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

// wantedHashes returns the hashes to search for, given an "=" or "in" predicate. A commit with a matching event has at
// least one of them, if it has hashes at all.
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

// hashValue hashes a value with its path. The kind is "m" for metadata or "p" for the payload.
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

type hasher struct {
	hashes []int64
	left   int // how many more hashes the current event may have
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
		h.hashes = append(h.hashes, incomplete) // unreachable, since the client accepts only valid JSON
	}
}

// addNext reads the next JSON value and hashes every scalar in it. If an object repeats a name, both values are hashed.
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

// scalarText returns a canonical form of v, which is the same for two values exactly if they are equal. Numbers are
// compared by value, so 1.50 equals 15e-1.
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

// normalizeNumber rewrites a JSON number as its significant digits and an exponent. For example, "1.50" becomes
// "15e-1".
func normalizeNumber(n string) string {
	digits, negative := strings.CutPrefix(n, "-")
	exponent := 0
	if at := strings.IndexAny(digits, "eE"); at >= 0 {
		var err error
		if exponent, err = strconv.Atoi(digits[at+1:]); err != nil {
			exponent = math.MaxInt32 // absurd exponents may as well share a hash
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
