// Package spelling compares names as users write them, and suggests corrections.
package spelling

import "strings"

// FoldKey returns the form in which the keys of a YAML file are compared: lower case, with "_" in place of "-".
func FoldKey(key string) string { return strings.ReplaceAll(strings.ToLower(key), "-", "_") }

// DidYouMean returns a hint for an unknown name: the closest known name, or else the full list.
func DidYouMean(name string, known []string) string {
	if best := Nearest(name, known); best != "" {
		return "did you mean " + best + "?"
	}
	if len(known) == 0 {
		return "none are defined"
	}
	return "use one of " + strings.Join(known, ", ")
}

// Nearest returns the known name closest to name, ignoring case, or "" if none
// is close.
func Nearest(name string, known []string) string {
	// Two edits cover common typos such as swapped letters. Short names are
	// allowed fewer edits, because unrelated words would match otherwise.
	near := min(2, (len(name)+1)/3)
	best, bestEdits := "", near+1
	for _, k := range known {
		if len(name) > len(k)+near {
			continue // skipping also bounds the work for a very long name
		}
		if edits := distance(strings.ToLower(name), strings.ToLower(k)); edits < bestEdits {
			best, bestEdits = k, edits
		}
	}
	return best
}

// distance is the Levenshtein distance of two short strings in bytes, by
// Wagner and Fischer (The String-to-String Correction Problem, 1974).
func distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			above := row[j+1]
			substitute := diagonal
			if a[i] != b[j] {
				substitute++
			}
			row[j+1] = min(substitute, above+1, row[j]+1)
			diagonal = above
		}
	}
	return row[len(b)]
}
