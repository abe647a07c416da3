package drillexport

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
)

// BusiestDays returns a table of each model's busiest days and their main keys, with its heading, or nil if there are none.
func (f *Fleet) BusiestDays() (rows [][]string) {
	for _, m := range f.Peaks.Models {
		for _, d := range m.Days {
			rows = append(rows, []string{m.Name, d.At.UTC().Format(time.RFC3339), fmt.Sprintf("%.1f", d.Rate), mainKeys(d.Keys)})
		}
	}
	if rows == nil {
		return nil
	}
	return append([][]string{{"MODEL", "BUSIEST MINUTE ENDED", "REQUESTS/S", "MAIN KEYS, BY TOKENS"}}, rows...)
}

func mainKeys(keys []peaks.KeyLoad) string {
	var total float64
	for i := range keys {
		total += keys[i].Work()
	}
	var out []string
	for _, k := range keys {
		if k.Key != "" {
			out = append(out, fmt.Sprintf("%s %.0f%%", k.Key, 100*k.Work()/total))
		}
	}
	return cmp.Or(strings.Join(out, ", "), "-")
}
