package mysqlstore

import (
	"embed"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"iter"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// This file loads the named statements and builds SQL text. Most values are written into the text, in forms that need
// no escaping, because a statement with parameters costs a second round trip unless the pool has interpolateParams.
// Private values are always parameters:
//
//	newClause("part = $1 AND id IN ($2) AND event_key = $3", 3, commaList([]string{"a", "b"}), private("ada"))
//	part = 3 AND id IN (x'61',x'62') AND event_key = FROM_BASE64(?)

//go:embed queries migrations
var sqlFiles embed.FS

var (
	validPrefix = regexp.MustCompile(`^[a-z0-9_]{1,40}$`)
	commentLine = regexp.MustCompile(`(?m)^--.*\n`)
)

func checkPrefix(prefix string) error {
	if !validPrefix.MatchString(prefix) {
		return fmt.Errorf("%w: Options.Prefix is %q, must have up to 40 lowercase letters, digits and underscores", rheo.ErrInvalid, prefix)
	}
	return nil
}

// readSQLFiles yields the name and text of each file in a folder, with every {name} replaced by the quoted, prefixed
// name of that table or view.
func readSQLFiles(folder, prefix string) iter.Seq2[string, string] {
	return func(yield func(name, text string) bool) {
		names := strings.NewReplacer("{", "`"+prefix, "}", "`")
		files, _ := sqlFiles.ReadDir(folder) // reading embedded files can't fail
		for _, file := range files {
			text, _ := sqlFiles.ReadFile(folder + "/" + file.Name())
			if !yield(strings.TrimSuffix(file.Name(), ".sql"), names.Replace(string(text))) {
				return
			}
		}
	}
}

// loadStatements maps each "-- name:" in the queries directory to its SQL, without the unindented comments.
func loadStatements(prefix string) map[string]string {
	statements := make(map[string]string)
	for _, file := range readSQLFiles("queries", prefix) {
		for _, section := range strings.Split(file, "-- name: ")[1:] {
			name, text, _ := strings.Cut(section, "\n")
			statements[name] = strings.TrimSuffix(strings.TrimSpace(commentLine.ReplaceAllString(text, "")), ";")
		}
	}
	return statements
}

// clause is a statement or a fragment of one, in whose text $1 to $9 stand for the arguments. An argument can be nil,
// an int, an int64, a string, a []byte, a private value, a list or another clause. Passing a pointer to a string saves an
// allocation. The text must never come from user input. In a clause without arguments, $ is literal, as in a JSON path.
type clause struct {
	text string
	args []any
}

// private is a value that may contain an event's key, metadata or payload. It must stay out of the SQL text, because
// tracing drivers export that text to places that an erasure can't reach.
type private []byte

func newClause(text string, args ...any) clause { return clause{text, args} }

func (m *mysqlStore) newStatement(name string, args ...any) clause {
	return clause{m.statements[name], args}
}

// followedBy appends more to the clause. Nesting the clause instead would hide its first keyword from addHints.
func (c clause) followedBy(more list) clause {
	return clause{c.text + " $" + strconv.Itoa(len(c.args)+1), append(slices.Clip(c.args), more)}
}

type list struct {
	separator string
	items     []any
}

func joinList[T any](separator string, items []T) list {
	l := list{separator, make([]any, len(items))}
	for i := range items {
		l.items[i] = items[i]
	}
	return l
}

func commaList[T any](items []T) list { return joinList(",", items) }

func newRow(values ...any) clause { return newClause("($1)", list{",", values}) }

// newTable returns a one-column query that yields the numbers in order.
func newTable[Number int | int64](column string, numbers []Number) list {
	rows := make([]clause, len(numbers))
	text := "SELECT $1 AS " + column
	for i, n := range numbers {
		rows[i] = newClause(text, n)
	}
	return uniteRows(rows)
}

// uniteRows joins single-row queries with UNION ALL. It nests a long union, because MySQL 8.4 runs out of stack on one
// with thousands of parts.
func uniteRows(rows []clause) list {
	const maxParts = 1024
	if len(rows) <= maxParts {
		return joinList(" UNION ALL ", rows)
	}
	var nested []clause
	for some := range slices.Chunk(rows, maxParts) {
		nested = append(nested, newClause("SELECT * FROM ($1) some_rows", uniteRows(some)))
	}
	return uniteRows(nested)
}

// byPartition returns an SQL expression that evaluates to value(i) in the row of partitions[i].
func byPartition(partitions []int, value func(i int) any) any {
	if len(partitions) == 1 {
		return value(0)
	}
	cases := make([]clause, len(partitions))
	for i, partition := range partitions {
		cases[i] = newClause("WHEN $1 THEN $2", partition, value(i))
	}
	return newClause("CASE part $1 END", joinList(" ", cases))
}

// maxListed limits the number of values or ranges in a condition. With many more, the server stops looking them up
// individually in the index.
const maxListed = 500

// matchRanges returns conditions that together select the ranges, in order. Each condition needs its own statement.
func matchRanges(ranges map[int][]store.Range) (conditions []list) {
	var all []clause
	for _, partition := range slices.Sorted(maps.Keys(ranges)) {
		for _, r := range ranges[partition] {
			all = append(all, newClause("part = $1 AND seq BETWEEN $2 AND $3", partition, r.From, r.To))
		}
	}
	for some := range slices.Chunk(all, maxListed) {
		conditions = append(conditions, joinList(" OR ", some))
	}
	return conditions
}

// splitBySize splits items into chunks that each fit in one statement. An oversized item gets a chunk of its own.
func splitBySize[T any](items []T, size func(T) int) iter.Seq[[]T] {
	const (
		maxItems = 1000
		maxBytes = 1 << 20
	)
	return func(yield func([]T) bool) {
		for rest := items; len(rest) > 0; {
			n := 1
			total := size(rest[0])
			for ; n < min(len(rest), maxItems); n++ {
				total += size(rest[n])
				if total > maxBytes {
					break
				}
			}
			if !yield(rest[:n]) {
				return
			}
			rest = rest[n:]
		}
	}
}

const (
	bytesPlaceholder = "FROM_BASE64(?)"
	maxParameters    = 1<<16 - 1 // the protocol's limit for one statement
)

// encoder turns a clause into SQL text and parameters. Strings are encoded as hexadecimal or Base64, which mean the
// same in every character set and SQL mode.
type encoder struct {
	text []byte
	// usesParameters makes the encoder pass every value as a parameter, not just the private ones.
	usesParameters bool
	parameters     []any
	parameterBytes int
}

// encoders reuses the text buffers, which are large for appends.
var encoders = sync.Pool{New: func() any { return new(encoder) }}

func newEncoder(prefix string, usesParameters bool) *encoder {
	e := encoders.Get().(*encoder)
	*e = encoder{text: append(e.text[:0], prefix...), usesParameters: usesParameters}
	return e
}

func (e *encoder) writeArgument(argument any) {
	switch a := argument.(type) {
	case clause:
		text := a.text
		for i := strings.IndexByte(text, '$'); i >= 0 && len(a.args) > 0; i = strings.IndexByte(text, '$') {
			e.text = append(e.text, text[:i]...)
			e.writeArgument(a.args[text[i+1]-'1'])
			text = text[i+2:]
		}
		e.text = append(e.text, text...)
	case list:
		for i, item := range a.items {
			if i > 0 {
				e.text = append(e.text, a.separator...)
			}
			e.writeArgument(item)
		}
	case int:
		e.writeNumber(int64(a))
	case int64:
		e.writeNumber(a)
	case string:
		e.writeBytes([]byte(a))
	case []byte:
		e.writeBytes(a)
	case *string:
		e.writeBytes([]byte(*a))
	case private:
		if len(a) == 0 {
			e.writeBytes(a) // there is nothing to hide
		} else {
			e.writeBytesParameter(a)
		}
	case nil:
		if e.usesParameters {
			e.writeParameter(bytesPlaceholder, nil) // keep the text the same as for a non-nil value
		} else {
			e.text = append(e.text, "NULL"...)
		}
	default:
		panic(fmt.Sprintf("mysqlstore: a statement cannot have a %T", a))
	}
}

func (e *encoder) writeNumber(n int64) {
	if e.usesParameters {
		e.writeParameter("?", n)
	} else {
		e.text = strconv.AppendInt(e.text, n, 10)
	}
}

func (e *encoder) writeBytes(b []byte) {
	// The server decodes hexadecimal faster, but Base64 lets larger values fit in a statement.
	const maxHex = 64 << 10
	switch {
	case e.usesParameters:
		e.writeBytesParameter(b)
	case len(b) > maxHex:
		e.text = append(base64.StdEncoding.AppendEncode(append(e.text, "FROM_BASE64('"...), b), "')"...)
	default:
		e.text = append(hex.AppendEncode(append(e.text, "x'"...), b), '\'')
	}
}

func (e *encoder) writeBytesParameter(b []byte) {
	const overhead = 12 // for the parameter's type and length, or for the name that sendThroughVariables gives it
	encoded := base64.StdEncoding.EncodeToString(b)
	if encoded == "" {
		encoded = " " // FROM_BASE64 skips spaces, whereas EMPTY_STRING_IS_NULL would turn an empty parameter into NULL
	}
	e.writeParameter(bytesPlaceholder, encoded)
	e.parameterBytes += len(encoded) + overhead
}

func (e *encoder) writeParameter(placeholder string, value any) {
	e.text = append(e.text, placeholder...)
	e.parameters = append(e.parameters, value)
}

// matchNames selects the rows whose column is among the names, or all rows if names is empty.
func matchNames(column string, names []string) clause {
	if len(names) == 0 {
		return newClause("TRUE")
	}
	return newClause("$1 IN ($2)", newClause(column), commaList(names))
}
