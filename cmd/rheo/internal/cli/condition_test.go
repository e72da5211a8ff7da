package cli

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

func TestParseCondition(t *testing.T) {
	t.Parallel()
	number := func(s string) any { return json.Number(s) }
	noon := time.Date(2018, 2, 1, 12, 0, 0, 0, time.UTC)
	tests := map[string]rheo.Condition{
		`payload.properties.mag >= 5`:             {Field: "payload.properties.mag", Op: ">=", Value: number("5")},
		`payload.properties.mag>=5`:               {Field: "payload.properties.mag", Op: ">=", Value: number("5")},
		`  payload.properties.mag>= 5.50  `:       {Field: "payload.properties.mag", Op: ">=", Value: number("5.50")},
		`payload.n = 9223372036854775807`:         {Field: "payload.n", Op: "=", Value: number("9223372036854775807")},
		`payload.a < -1`:                          {Field: "payload.a", Op: "<", Value: number("-1")},
		`payload.a<=1`:                            {Field: "payload.a", Op: "<=", Value: number("1")},
		`payload.a > 1`:                           {Field: "payload.a", Op: ">", Value: number("1")},
		`type = earthquake`:                       {Field: "type", Op: "=", Value: "earthquake"},
		`type="quarry blast"`:                     {Field: "type", Op: "=", Value: "quarry blast"},
		`type = quarry blast`:                     {Field: "type", Op: "=", Value: "quarry blast"},
		`id = "1"`:                                {Field: "id", Op: "=", Value: "1"},
		`payload.a = 1 2`:                         {Field: "payload.a", Op: "=", Value: "1 2"},
		`payload.a = 01`:                          {Field: "payload.a", Op: "=", Value: "01"},
		`payload.a = ""`:                          {Field: "payload.a", Op: "=", Value: ""},
		`payload.a = null`:                        {Field: "payload.a", Op: "="},
		`payload.a != true`:                       {Field: "payload.a", Op: "!=", Value: true},
		`payload.a = =b`:                          {Field: "payload.a", Op: "=", Value: "=b"},
		`payload.url = http://x/?a=b`:             {Field: "payload.url", Op: "=", Value: "http://x/?a=b"},
		`payload.a in ["x", 1, null]`:             {Field: "payload.a", Op: "in", Value: []any{"x", number("1"), nil}},
		`payload.a in[1]`:                         {Field: "payload.a", Op: "in", Value: []any{number("1")}},
		`payload.a in []`:                         {Field: "payload.a", Op: "in", Value: []any{}},
		`payload.alert exists`:                    {Field: "payload.alert", Op: "exists"},
		`payload.a\ b\=c = 1`:                     {Field: `payload.a\ b\=c`, Op: "=", Value: number("1")},
		`payload.a\.b = 1`:                        {Field: `payload.a\.b`, Op: "=", Value: number("1")},
		`metadata.a\ b\c = 1`:                     {Field: `metadata.a b\c`, Op: "=", Value: "1"},
		`metadata.vip = true`:                     {Field: "metadata.vip", Op: "=", Value: "true"},
		`id = 17`:                                 {Field: "id", Op: "=", Value: "17"},
		`key in ["a", 7]`:                         {Field: "key", Op: "in", Value: []any{"a", "7"}},
		`sequence > 7`:                            {Field: "sequence", Op: ">", Value: number("7")},
		`type = black and white`:                  {Field: "type", Op: "=", Value: "black and white"},
		`type = "a and b = c"`:                    {Field: "type", Op: "=", Value: "a and b = c"},
		`timestamp >= 2018-02-01T12:00:00Z`:       {Field: "timestamp", Op: ">=", Value: noon},
		`timestamp < "2018-02-01T13:00:00+01:00"`: {Field: "timestamp", Op: "<", Value: noon},
		`timestamp > 1517486400000`:               {Field: "timestamp", Op: ">", Value: noon},
		`timestamp in ["2018-02-01T12:00:00Z"]`:   {Field: "timestamp", Op: "in", Value: []any{noon}},
	}
	for text, want := range tests {
		got, err := parseCondition(text)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %#v, %v; want %#v", text, got, err, want)
		}
	}
}

func TestParseConditionErrors(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		``:                 "has no field",
		`= 5`:              "has no field",
		`a`:                "has no operator",
		`a == 5`:           "write = instead",
		`a <> 5`:           `has the operator "<>"`,
		`a like x`:         `has the operator "like"`,
		`a =`:              "has no value",
		`a in`:             "has no value",
		`a in 5`:           "needs a JSON list",
		`a in x,y`:         "needs a JSON list",
		`a in [[1]]`:       "a list or an object",
		`a exists 5`:       "takes none",
		`a = {"b": 1}`:     "a list or an object",
		`a = [1]`:          "a list or an object",
		`timestamp = noon`: "is not a time",

		`payload.total > 100 and payload.customer = c-7`: "has several conditions",
		`payload.total > 100 && key exists`:              "has several conditions",
		`type = a OR type in ["b"]`:                      "has several conditions",
	} {
		if _, err := parseCondition(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

func FuzzParseCondition(f *testing.F) {
	for _, seed := range []string{`a >= 5`, `metadata.x\=y="1"`, `a in ["b"]`, `a exists`, `\`, `a\`, `a=`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if c, err := parseCondition(text); err == nil && (c.Field == "" || c.Op == "") {
			t.Errorf("%q: %+v", text, c)
		}
	})
}

func TestConditionWithDamagedText(t *testing.T) {
	t.Parallel()
	for _, text := range []string{`key = "a\ud83d"`, `key in ["a", "\ude00"]`, "key = \"Zo\xeb\""} {
		if c, err := parseCondition(text); err == nil {
			t.Errorf("%q has become %q", text, c.Value)
		}
	}
}
