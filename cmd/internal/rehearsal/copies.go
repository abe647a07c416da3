package rehearsal

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/answer"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/simulations"
)

// singleCopies returns what only the drill's drained regions serve, by whether clients are taken to use it.
func (w *watcher) singleCopies() (used, unused []answer.SingleCopy) {
	for _, d := range w.tally.drains {
		for _, c := range d.copies {
			single := answer.SingleCopy{
				Name: c.Name, What: c.What, Model: w.judgedAs(c.Model), Region: c.Region, Accepted: slices.Contains(w.drill.Accept, c.Name),
			}
			switch {
			case slices.Contains(used, single): // the region is drained twice
			case d.kept[c.Model] || w.expectsUse(c):
				used = append(used, single)
			default:
				unused = append(unused, single)
			}
		}
	}
	return used, unused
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
func unaccepted(all []answer.SingleCopy, model string) []answer.SingleCopy {
	return slices.DeleteFunc(slices.Clone(all), func(c answer.SingleCopy) bool {
		concerns := model == "" || c.Model == model
		return c.Accepted || !concerns
	})
}

// onlyIn says where single copies are, as in "only us serves the adapter legal".
func onlyIn(copies []answer.SingleCopy) string {
	return enumerate(copies, ", and ", func(c answer.SingleCopy) string { return "only " + c.Region + " serves " + c.What })
}

// enumerate joins the first few distinct descriptions, and counts the others.
func enumerate(copies []answer.SingleCopy, separator string, describe func(answer.SingleCopy) string) string {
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

func adviseOnCopies(copies []answer.SingleCopy) answer.Advice {
	return answer.Advice{Text: fmt.Sprintf("Add a second region for %s. To accept the risk and judge the rest, repeat the game day with %s.",
		enumerate(copies, ", ", func(c answer.SingleCopy) string { return c.What }),
		enumerate(copies, " ", func(c answer.SingleCopy) string { return "--accept " + c.Name }))}
}
