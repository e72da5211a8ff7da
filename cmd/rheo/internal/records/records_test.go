package records

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/binary"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
	"unicode/utf8"
)

// readAll returns the records, each on a line, and then the notes or the error with its line.
func readAll(file string, o Options) (records, said string) {
	o.MaxBytes = 1000
	r := NewReader(iotest.OneByteReader(strings.NewReader(file)), o)
	for {
		record, err := r.Next()
		if errors.Is(err, io.EOF) {
			return records, strings.Join(r.Notes(), " ")
		}
		if err != nil {
			return records, fmt.Sprintf("error in %d: %v", record.Line, err)
		}
		records += string(record.JSON) + "\n"
	}
}

func encodeUTF16(text string, order binary.AppendByteOrder) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}

func compress(text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = io.WriteString(w, text)
	w.Close()
	return b.String()
}

const clean = `{"id":"a","name":"Zoë, 😀"}` + "\n" + `{"id":"b","name":"say \"]\"\nnow"}` + "\n"

var sameFiles = map[string]string{
	"lines":          clean,
	"indented":       "{\n  \"id\": \"a\",\n  \"name\": \"Zoë, 😀\"\n}\n{\n\"id\": \"b\",\n\"name\": \"say \\\"]\\\"\\nnow\"\n}",
	"array":          "[\n" + strings.Replace(clean, "}\n", "},\n", 1) + "]\n",
	"commas":         "id,name\na,\"Zoë, 😀\"\nb,\"say \"\"]\"\"\nnow\"\n",
	"semicolons":     "id;name;\na;Zoë, 😀;\n;;\n\nb;\"say \"\"]\"\"\nnow\";\n;;",
	"tabs":           "id\tname\na\tZoë, 😀\nb\t\"say \"\"]\"\"\nnow\"\n",
	"spaces":         "id , name\n a , \"Zoë, 😀\" \n  \nb, \"say \"\"]\"\"\nnow\"\n",
	"title":          "Our people,\n,\nid,name\na,\"Zoë, 😀\"\nb,\"say \"\"]\"\"\nnow\"\n",
	"comments":       "# by a, b, c\nid,name\na,\"Zoë, 😀\"\nb,\"say \"\"]\"\"\nnow\"\n",
	"separator line": "sep=|\nid|name\na|Zoë, 😀\nb|\"say \"\"]\"\"\nnow\"\n",
	"joined":         "id,name\na,\"Zoë, 😀\"\n\ufeffid,name\nb,\"say \"\"]\"\"\nnow\"\n",
}

func TestSameRecordsHoweverSaved(t *testing.T) {
	t.Parallel()
	for name, text := range sameFiles {
		crlf := strings.ReplaceAll(text, "\n", "\r\n")
		for way, file := range map[string]string{
			"plain": text, "mark": byteOrderMark + crlf, "CR": strings.ReplaceAll(text, "\n", "\r"), "gzip": compress(text),
			"UTF-16":         encodeUTF16(byteOrderMark+crlf, binary.LittleEndian),
			"UTF-16 in gzip": compress(encodeUTF16(byteOrderMark+text, binary.BigEndian)),
		} {
			want := clean
			if isTable := !strings.Contains(text, "{"); isTable { // the cell has the line break of its file
				lineBreak := map[string]string{"mark": `\r\n`, "UTF-16": `\r\n`, "CR": `\r`}[way]
				want = strings.Replace(clean, `\n`, cmp.Or(lineBreak, `\n`), 1)
			}
			if got, said := readAll(file, Options{}); got != want || strings.HasPrefix(said, "error") {
				t.Errorf("%s, %s:\n%s%s", name, way, got, said)
			}
		}
	}
}

func TestWhatIsReadAndSaid(t *testing.T) {
	t.Parallel()
	hasID := func(value []byte) bool { return bytes.HasPrefix(value, []byte(`{"id"`)) }
	numbers := func(decimal string) Options {
		return Options{Table: TableOptions{Numbers: []string{"n"}, Decimal: decimal}}
	}
	for _, test := range []struct {
		file       string
		options    Options
		want, said string
	}{
		{"", Options{}, "", ""},
		{"[1,2]\n", Options{}, "[1,2]", "add --format json"},
		{"[1,2]\n[3]", Options{}, "[1,2] [3]", ""},
		{"[1,2]\n[3]", Options{Format: JSON}, "1 2 3", ""},
		{"[\n1,2]", Options{Format: Lines}, "[1,2]", ""},
		{"1\n[\n2]", Options{}, "1 [2]", ""},
		{`[1,{"id":1}]`, Options{HasFields: hasID}, `1 {"id":1}`, ""},
		{`[{"x":1}]`, Options{HasFields: hasID}, `[{"x":1}]`, "one event"},
		{`[]`, Options{HasFields: hasID}, "", ""},
		{"\"id\"\r\n\"a\"\r\n", Options{Name: "x.csv"}, `{"id":"a"}`, ""},
		{"\"id\"\n17\n", Options{Name: "x.csv.gz"}, `{"id":"17"}`, `--number "id"`},
		{"\"id\"\n\"a\"\n", Options{}, `"id" "a"`, ""},
		{"\"id\"\n\"a\"\n", Options{Name: "x.csv", Format: Lines}, `"id" "a"`, ""},
		{"{\"a\":1,\"b\":2}\n[1,2]\n", Options{Name: "x.csv"}, `{"a":1,"b":2} [1,2]`, ""},
		{"#TYPE User\r\n\"id\"\r\n\"a\"\r\n", Options{Name: "x.csv"}, `{"id":"a"}`, "header is in line 2"},
		{"sep=;\n\"id\"\n\"a\"\n", Options{Name: "x.csv"}, `{"id":"a"}`, "header is in line 2"},
		{"# by us\n\"id\"\n\"a\"\n", Options{Name: "x.csv"}, "", "error in 2: both line 1 and this line"},
		{"name\nDoe,John\nRoe,Jane\n", Options{Name: "x.tsv"}, `{"name":"Doe,John"} {"name":"Roe,Jane"}`, ""},
		{"id,k\r\na,\"x\r\ny\nz\r\"\r\n", Options{}, `{"id":"a","k":"x\r\ny\nz\r"}`, ""},
		{"id,k\r\na,\"x\r\ny\nz\r\"\r\nb,\"c", Options{}, "", "error in 6: a quote"},
		{"k,$(reboot)\na,1\n", Options{}, `{"k":"a","$(reboot)":"1"}`, "--number COLUMN."},
		{"\"Title\"\nid,k\na,b\n", Options{Name: "x.CSV"}, `{"id":"a","k":"b"}`, "header is in line 2"},
		{"id", Options{Name: "x.csv"}, "", "no rows"},
		{"名前\n", Options{Name: "x.csv"}, "", "no rows"},
		{"上限", Options{Name: "x.csv"}, "", "no rows"},
		{encodeUTF16("名前", binary.BigEndian), Options{Name: "x.csv", Encoding: "utf-16be"}, "", "no rows"},
		{encodeUTF16("名前,年", binary.BigEndian), Options{Name: "x.csv", Encoding: "utf-16be"}, "", "no rows"},
		{"\n", Options{Name: "x.csv", Format: CSV, Table: TableOptions{HeaderLine: 3}}, "", ""},
		{"id\na\n", Options{Name: "x.csv"}, `{"id":"a"}`, ""},
		{",k\n0,b\n", Options{}, `{"column_1":"0","k":"b"}`, "--number"},
		{"k,zip\na,01234\n", Options{}, `{"k":"a","zip":"01234"}`, `--number "zip"`},
		{"k;n\na;1.234,5\nb;\nc;-007\n", numbers(""), `{"k":"a","n":1234.5} {"k":"b","n":null} {"k":"c","n":-7}`, ""},
		{"k;n\na;1.234\n", numbers("comma"), `{"k":"a","n":1234}`, ""},
		{"k;n\nZo\xeb;1\n", Options{Encoding: "latin1"}, `{"k":"Zoë","n":"1"}`, "--number"},
		{encodeUTF16("id,k\na,Zoë\n", binary.LittleEndian), Options{Encoding: "utf-16le"}, `{"id":"a","k":"Zoë"}`, ""},
		{encodeUTF16("\ufeff\"Zoë\"", binary.BigEndian), Options{Encoding: "latin1"}, `"Zoë"`, ""},
		{"\"\ufffd\"", Options{}, "\"\ufffd\"", ""},
		{"\ufeff\"\ufffd\"", Options{Encoding: "utf-8"}, "\"\ufffd\"", ""},
		{encodeUTF16("\ufeff\"\ufffd\"", binary.LittleEndian), Options{}, "\"\ufffd\"", ""},
		{encodeUTF16("\ufeff\"\ufffd\"", binary.BigEndian), Options{}, "\"\ufffd\"", ""},
		{"{}\u00a0\n\f\n" + strings.Repeat("\n", 2000) + "\u00a0{}", Options{}, "{} {}", ""},
		{strings.Repeat("1", 1000) + "\n2", Options{Format: Lines}, strings.Repeat("1", 1000) + " 2", ""},
		{"1,2\n3,4\n", Options{Table: TableOptions{HeaderLine: 1}}, `{"1":"3","2":"4"}`, "--number"},

		{"k;n\na;1.234\n", numbers(""), "", "error in 2: \"1.234\" in the column \"n\" has an ambiguous separator"},
		{"k;n\na;b\nZo\xeb;1\n", Options{}, "", "error in 3: this CSV is not valid UTF-8"},
		{"1\n\"Zo\xeb\"", Options{}, "1", "error in 2: the text is not valid UTF-8"},
		{"1\n\"\x81\"", Options{Encoding: "shift_jis"}, "1", "error in 2: the text is not valid in its encoding"},
		{encodeUTF16("\ufeff1\n\"", binary.LittleEndian) + "\x00\xd8\"\x00", Options{}, "1", "error in 2: the text is not valid in its encoding"},
		{encodeUTF16("\ufeffid,k\na,b", binary.LittleEndian) + "c", Options{}, "", "error in 2: the text is not valid in its encoding"},
		{encodeUTF16("id,k\na,b\n", binary.LittleEndian), Options{}, "", "add --encoding utf-16le"},
		{encodeUTF16("id,k\na,b\n", binary.BigEndian), Options{Name: "x.csv"}, "", "add --encoding utf-16le"},
		{encodeUTF16("12\n", binary.LittleEndian), Options{}, "", "add --encoding utf-16le"},
		{encodeUTF16("id,k\na,b\n", binary.BigEndian), Options{Name: "x.csv", Encoding: "utf-16le"}, "", "error in 1: this CSV has no line break"},
		{encodeUTF16("id,name\n1,Ⰰx\n2,∀\n", binary.BigEndian), Options{Name: "x.csv", Encoding: "utf-16le"}, "", "check --encoding"},
		{encodeUTF16("id,name\r1,Ⰰx\r", binary.BigEndian), Options{Name: "x.csv", Encoding: "utf-16le"}, "", "check --encoding"},
		{encodeUTF16("id\r\na\r\n", binary.LittleEndian), Options{Format: TSV, Encoding: "utf-16be"}, "", "check --encoding"},
		{"\xff\xfe" + encodeUTF16("id,k\na,b\n", binary.BigEndian), Options{Name: "x.csv"}, "", "check --encoding"},
		{"id,k\na,bc\n", Options{Name: "x.csv", Encoding: "utf-16le", Table: TableOptions{HeaderLine: 1}}, "", "check --encoding"},
		{"id,k\na,bc\n", Options{Name: "x.csv", Encoding: "utf-16le", Table: TableOptions{HeaderLine: 2}}, "", "check --encoding"},
		{"id,k\na,b\n", Options{Table: TableOptions{HeaderLine: 3}}, "", "--header-line is 3, but the last row is in line 2"},
		{"\"Zo\xeb\"", Options{Encoding: "utf-8"}, "", "error in 1: the text is not valid"},
		{"1\n2026-03-14\n", Options{}, "1", "error in 2: this is not valid JSON: the line goes on"},
		{"1\n2" + strings.Repeat(" ", 3*bufferSize) + "3\n", Options{}, "1", "error in 2: this is not valid JSON: the line goes on"},
		{"[\n1,\n2026-03-14]", Options{}, "1", "error in 3: this is not valid JSON"},
		{"[\n1,\n{\"a\":", Options{}, "1", "error in 3: the array is never closed"},
		{"[\n1,", Options{}, "1", "error in 2: the array is never closed"},
		{"[\n}", Options{}, "", "error in 2: this is not valid JSON"},
		{"{\"a\":1}\n{\"a\":2\n{\"a\":3}\n", Options{}, `{"a":1}`, "error in 2: this is not valid JSON: the value never ends"},
		{"{\"a\":1}\n{\"a\":\"b\n{\"a\":3}\n", Options{}, `{"a":1}`, "error in 2: this is not valid JSON"},
		{"{\"a\":1}\n{\"a\":\n2\n\n", Options{}, `{"a":1}`, "error in 2: this is not valid JSON: the value never ends"},
		{"1\n\"" + strings.Repeat("a", 999) + "\"\n", Options{}, "1", "error in 2: the line has more than 1000 bytes"},
		{"[\n1,\n[" + strings.Repeat("1,\n", 1000) + "1]]", Options{}, "1", "error in 3: the value that begins here has more than 1000 bytes"},
		{compress("1\n2\n")[:len(compress("1\n2\n"))-4], Options{}, "1 2", "error in 3: unexpected EOF"},
		{compress(`{"id":"a","payload":1,"stream":"s","partition":0,"sequence":1}`), Options{}, "", "use rheo import"},
		{"PK\x03\x04", Options{}, "", "error in 1: this is a ZIP file"},
		{"[\n1,\n2", Options{}, "1", "error in 3: the array is never closed"},
		{"[\n1,\n]", Options{}, "1", "error in 3: the array has an extra comma"},
		{"{\n \"a\": 1\n \"b\": 2\n}", Options{}, "", "error in 3: this is not valid JSON"},
		{"[" + strings.Repeat("1,", 1000) + "1]", Options{}, "", "add --format json"},
		{"// note, really\n{\"a\":1,\"b\":2}", Options{}, "", "error in 1: JSON has no comments"},
		{"\"Title\"\nid,k\na,b\n", Options{}, `"Title"`, "error in 2: this is not JSON; if the input is CSV"},
		{"a,12.5\nb,7\n", Options{}, "", "error in 1: a CSV file needs a header"},
		{"Report,March\nname,n\na,1\nb,2\n", Options{}, "", "error in 2: both line 1 and this line"},
		{"Account,Main,\nid,k,t\na,b,c\n", Options{}, "", "error in 2: this CSV row has a value in column 3"},
		{"Title\n\nid\na\n", Options{Format: CSV}, "", "error in 3: both line 1 and this line"},
		{"id,k,t\na,b,c\nd,e", Options{}, "", "error in 3: this CSV row has only 2 of the 3 columns"},
		{"id,id\na,b\n", Options{}, "", "both named"},
		{"id,k\na,b\nc,\"d\n" + strings.Repeat("e,f\n", 500), Options{}, "", "error in 3: this CSV row has more than 1000 bytes"},
		{"id,k,n\na,b,1\nTotal,,1\n", Options{}, `{"id":"a","k":"b","n":"1"}`, "error in 3: the last CSV row looks like totals"},
	} {
		got, said := readAll(test.file, test.options)
		if strings.Join(strings.Fields(got), " ") != test.want || !strings.Contains(said, test.said) || test.said == "" && said != "" {
			t.Errorf("%.60q:\n got %q, %q\nwant %q, %q", test.file, got, said, test.want, test.said)
		}
	}
}

func TestGzipThatIsCutOffIsRefused(t *testing.T) {
	t.Parallel()
	for name, text := range sameFiles {
		file := compress(text)
		for size := 2; size < len(file); size++ {
			if got, said := readAll(file[:size], Options{}); !strings.HasPrefix(said, "error") {
				t.Errorf("%s, the first %d of %d bytes: got %q, %q", name, size, len(file), got, said)
			}
		}
	}
}

func TestRecordsHaveTheirFirstLine(t *testing.T) {
	t.Parallel()
	r := NewReader(strings.NewReader("1\r\n\r{\n}\n[\n2\n,\n\n{\n},3\n]\n4"), Options{Format: JSON, MaxBytes: 100})
	var got []Place
	for record, err := r.Next(); err == nil; record, err = r.Next() {
		got = append(got, record.Place)
	}
	if want := []Place{{1, 0}, {3, 0}, {6, 1}, {9, 2}, {10, 3}, {12, 0}}; !slices.Equal(got, want) {
		t.Errorf("got %#v, want %#v", got, want)
	}
}

// FuzzAnyFile checks that no file makes the reader panic, and that JSON lines are read line by line.
func FuzzAnyFile(f *testing.F) {
	for _, file := range sameFiles {
		f.Add(file)
	}
	f.Add(compress(clean))
	f.Add("[1,2]\n\"a,b\"\n 3 ")
	f.Fuzz(func(t *testing.T, file string) {
		if got, _ := readAll(file, Options{Name: "x.csv"}); !utf8.ValidString(got) {
			t.Errorf("not UTF-8: %q", got)
		}
		got, said := readAll(file, Options{})
		var lines strings.Builder
		for line := range strings.Lines(file) {
			if line = strings.TrimSpace(line); line != "" {
				if !json.Valid([]byte(line)) {
					return
				}
				lines.WriteString(line + "\n")
			}
		}
		want := lines.String()
		if len(file) < 1000 && utf8.ValidString(file) && !strings.Contains(strings.ReplaceAll(file, "\r\n", ""), "\r") && got != want {
			t.Errorf("got %q, %s; want %q", got, said, want)
		}
	})
}

// FuzzArray compares the elements with those that package json finds.
func FuzzArray(f *testing.F) {
	f.Add(sameFiles["array"])
	f.Add(`[[1,[2]],"\\",{"a":"]"} , null]`)
	f.Fuzz(func(t *testing.T, file string) {
		got, said := readAll(file, Options{Format: JSON})
		var want []json.RawMessage
		if json.Unmarshal([]byte(file), &want) != nil || want == nil || len(file) >= 1000 || !utf8.ValidString(file) {
			return
		}
		compact := func(text []byte) string {
			var b bytes.Buffer
			_ = json.Compact(&b, text)
			return b.String()
		}
		isSame := func(a string, b json.RawMessage) bool { return compact([]byte(a)) == compact(b) }
		if said != "" || !slices.EqualFunc(slices.Collect(strings.Lines(got)), want, isSame) {
			t.Errorf("got %q, %s; want %q", got, said, want)
		}
	})
}

// FuzzCells reads what package csv writes.
func FuzzCells(f *testing.F) {
	f.Add("a,\"b\"", " c\nd\r\n")
	f.Fuzz(func(t *testing.T, a, b string) {
		both := a + "x" + b
		if !utf8.ValidString(both) || len(both) > 100 || strings.ContainsAny(both, "\ufeff`") || a+b == "" || strings.HasSuffix(a, " ") || strings.HasSuffix(b, " ") {
			return
		}
		var file strings.Builder
		if err := csv.NewWriter(&file).WriteAll([][]string{{"a", "b"}, {a, b}}); err != nil {
			t.Fatal(err)
		}
		got, said := readAll(file.String(), Options{Format: CSV, Table: TableOptions{HeaderLine: 1, Separator: ","}})
		var cells map[string]string
		if err := json.Unmarshal([]byte(got), &cells); err != nil || cells["a"] != a || cells["b"] != b {
			t.Errorf("%q: %q, %s, %v", &file, got, said, err)
		}
	})
}

// FuzzUTF16 compares the decoder with package utf16.
func FuzzUTF16(f *testing.F) {
	f.Add(encodeUTF16("a😀", binary.LittleEndian))
	f.Add("\x00\xd8a")
	f.Fuzz(func(t *testing.T, file string) {
		in, err := openText(bufio.NewReader(strings.NewReader("\xff\xfea\x00"+file)), "")
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(in)
		if isSame := encodeUTF16(string(text[1:]), binary.LittleEndian) == file; isSame != (err == nil) {
			t.Errorf("%q: %q, %v", file, text, err)
		}
	})
}

func FuzzNumber(f *testing.F) {
	f.Add("-1.234,50")
	f.Add("1 234.5e3")
	f.Fuzz(func(t *testing.T, cell string) {
		for _, decimal := range []string{"", "point", "comma"} {
			if number, err := parseNumber(cell, decimal); err == nil && !json.Valid([]byte(number)) {
				t.Errorf("%q is %q", cell, number)
			}
		}
	})
}
