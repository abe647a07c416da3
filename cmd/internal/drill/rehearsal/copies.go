package rehearsal

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillverdict"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
	"github.com/rhumb-lb/rhumb/simulations"
)

// singleCopies returns what only the drained regions serve or the export found in one region, by whether clients are taken to use it.
func (w *watcher) singleCopies() (used, unused []drillverdict.SingleCopy) {
	add := func(to []drillverdict.SingleCopy, c adminapi.LastCopy) []drillverdict.SingleCopy {
		isSame := func(s drillverdict.SingleCopy) bool { return s.Name == c.Name && s.Region == c.Region }
		if slices.ContainsFunc(used, isSame) || slices.ContainsFunc(unused, isSame) {
			return to
		}
		return append(to, drillverdict.SingleCopy{
			Name: c.Name, What: c.What, Model: w.judgedAs(c.Model), Region: c.Region, Accepted: slices.Contains(w.drill.Accept, c.Name),
		})
	}
	var idle []adminapi.LastCopy
	for _, d := range w.tally.drains {
		for _, c := range d.copies {
			if d.kept[c.Model] || w.expectsUse(c) {
				used = add(used, w.orBase(d, c))
			} else {
				idle = append(idle, w.orBase(d, c))
			}
		}
	}
	for _, u := range w.recorded().Uses { // which also has other regions, combined needs, and keys that are idle now
		if len(u.Regions) == 1 {
			used = add(used, adminapi.LastCopy{Name: u.Name, What: u.What, Model: u.Model, Region: u.Regions[0]})
		}
	}
	for _, c := range idle {
		unused = add(unused, c)
	}
	return used, unused
}

// orBase returns the base model's last copy if an adapter's follows from it, and otherwise c.
func (w *watcher) orBase(d *drain, c adminapi.LastCopy) adminapi.LastCopy {
	name := w.judgedAs(c.Model) + strings.TrimPrefix(c.Name, c.Model)
	if i := slices.IndexFunc(d.copies, func(base adminapi.LastCopy) bool { return base.Name == name }); i >= 0 {
		return d.copies[i]
	}
	return c
}

// expectsUse reports whether a last copy counts although it served no request during the drain.
func (w *watcher) expectsUse(c adminapi.LastCopy) bool {
	uses := w.recorded().Uses
	if slices.ContainsFunc(uses, func(u simulations.RecordedUse) bool { return u.Name == c.Name }) {
		return true
	}
	mayHaveUsers := len(uses) == 0 || isExpected(w.drill, c.Model)
	return c.Name == c.Model && mayHaveUsers
}

func (w *watcher) recorded() *simulations.Recorded {
	return cmp.Or(w.drill.Recorded, &simulations.Recorded{})
}

// unaccepted returns a model's single copies that are not accepted. The empty name stands for all models.
func unaccepted(all []drillverdict.SingleCopy, model string) []drillverdict.SingleCopy {
	return slices.DeleteFunc(slices.Clone(all), func(c drillverdict.SingleCopy) bool {
		concerns := model == "" || c.Model == model
		return c.Accepted || !concerns
	})
}

// onlyIn says where single copies are, as in "only us serves the adapter legal".
func onlyIn(copies []drillverdict.SingleCopy) string {
	return enumerate(copies, "; ", func(c drillverdict.SingleCopy) string { return "only " + mark.Name(c.Region) + " serves " + c.What })
}

// enumerate joins the first few distinct descriptions, and counts the others.
func enumerate(copies []drillverdict.SingleCopy, separator string, describe func(drillverdict.SingleCopy) string) string {
	const most = 5
	var all []string
	for _, c := range copies {
		if text := describe(c); !slices.Contains(all, text) {
			all = append(all, text)
		}
	}
	if len(all) > most {
		return fmt.Sprintf("%s (and %d more)", strings.Join(all[:most], separator), len(all)-most)
	}
	return strings.Join(all, separator)
}

func adviseOnCopies(copies []drillverdict.SingleCopy) drillverdict.Advice {
	return drillverdict.Advice{Text: fmt.Sprintf("Add a second region for %s, and export again. To accept the risk and judge the rest, repeat the game day with %s.",
		enumerate(copies, ", ", func(c drillverdict.SingleCopy) string { return c.What }),
		enumerate(copies, " ", func(c drillverdict.SingleCopy) string { return drillverdict.AcceptFlag(c.Name) }))}
}
