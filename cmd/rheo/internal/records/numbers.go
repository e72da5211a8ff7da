package records

import (
	"errors"
	"regexp"
	"strings"
)

// Depending on the locale, a number is written as 1,234.5 or 1.234,5. This file converts both to the JSON number
// 1234.5. A cell such as 1,234 is ambiguous, so it is rejected unless the options specify the decimal mark.

// These capture a number's sign, integer part (with thousands separators), fraction and exponent.
var (
	withPoint = regexp.MustCompile(`^([+−-]?)([1-9]\d{0,2}(?:[,'’\p{Zs}]\d{3})+|\d+)(?:\.(\d+))?([eE][+-]?\d+)?$`)
	withComma = regexp.MustCompile(`^([+−-]?)([1-9]\d{0,2}(?:[.'’\p{Zs}]\d{3})+|\d+)(?:,(\d+))?([eE][+-]?\d+)?$`)
)

// parseNumber converts a cell to a JSON number without losing precision. An empty cell becomes null.
func parseNumber(cell, decimal string) (string, error) {
	point := formatNumber(withPoint, cell)
	comma := formatNumber(withComma, cell)
	switch {
	case cell == "":
		return "null", nil
	case point != "" && decimal != "comma" && (comma == "" || comma == point || decimal == "point"):
		return point, nil
	case comma != "" && decimal != "point" && (point == "" || decimal == "comma"):
		return comma, nil
	case point == "" && comma == "":
		return "", errors.New("is not a number")
	case decimal == "":
		return "", errors.New("has an ambiguous separator; add --decimal point or --decimal comma")
	}
	return "", errors.New("is not a number with a decimal " + decimal + "; see --decimal")
}

// formatNumber returns "" if the cell does not match.
func formatNumber(pattern *regexp.Regexp, cell string) string {
	m := pattern.FindStringSubmatch(cell)
	if m == nil {
		return ""
	}
	number := strings.TrimLeft(strings.Map(func(c rune) rune {
		if c < '0' || c > '9' {
			return -1
		}
		return c
	}, m[2]), "0")
	if number == "" {
		number = "0"
	}
	if m[1] != "" && m[1] != "+" {
		number = "-" + number
	}
	if m[3] != "" {
		number += "." + m[3]
	}
	return number + m[4]
}
