package usagefile

import "testing"

func TestFindSearchesRotatedFiles(t *testing.T) {
	f := open(t, t.TempDir(), 0)
	wanted, namesake := record, record
	wanted.ID = "wanted"
	wanted.TraceID = "trace"
	namesake.Key = "wanted"
	f.Add(&wanted)
	f.Add(&namesake)
	must(t, f.flush())
	must(t, f.rotate())
	write(t, f, 1)
	for id, want := range map[string]int{"wanted": 1, "trace": 1, "want": 0} {
		if got := Find(f.opts.Path, id); len(got) != want || want > 0 && got[0].ID != "wanted" {
			t.Errorf("%s: found %+v, want %d", id, got, want)
		}
	}
}
