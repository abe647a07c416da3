package nameservers

import (
	"flag"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/director/geo/geotest"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/simulations/demo/process"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	rhumb   = flag.String("rhumb", "", "path of the rhumb binary; the benchmark is skipped without it")
	coredns = flag.String("coredns", "", "path of the CoreDNS binary (optional)")
	city    = flag.String("city", "", "GeoIP database in MaxMind's City format (default: generated)")
	rounds  = flag.Int("rounds", 10, "number of measurements per server")
	peers   = flag.String("peers", "", "comma-separated servers to measure (default: all installed)")
)

// TestLoadGenerator runs the load generator against the reference server.
func TestLoadGenerator(t *testing.T) {
	if _, found := process.Find("cc"); !found {
		t.Skip("no C compiler is installed")
	}
	o := Options{Dir: t.TempDir(), Clients: filepath.Join(t.TempDir(), "clients"), Programs: map[string]string{}}
	if err := o.compile(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(o.Clients, []byte("192.0.2.0\n198.51.100.0\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := &runner{server: &servers[0], config: configData{Listen: netip.MustParseAddrPort("127.53.1.1:5300")}}
	r.process = &process.Process{Name: "limit", Bin: o.Programs["limit"], Args: []string{"127.53.1.1", "5300"}, Log: filepath.Join(o.Dir, "log"), Failed: func(s *process.Stray) { t.Error(s) }}
	if err := r.process.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = r.process.Kill() }()
	if err := o.waitReady(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	for _, rate := range []int{0, 1000} {
		rhumbtest.Eventually(t, time.Minute, func() bool {
			report, err := o.runLoad(t.Context(), r, 200*time.Millisecond, rate)
			if err != nil || report.Wrong > 0 || len(report.Told) > 1 || report.Told["192.0.2.1"] != report.Answered {
				t.Fatalf("at a rate of %d: %+v, %v", rate, report, err)
			}
			return report.Answered > 0
		}, "the server answers during a run")
	}
	if used, err := usageOf(r.process.PID()); err != nil || used.memory == 0 {
		t.Errorf("usage = %+v, %v", used, err)
	}
}

func TestMedian(t *testing.T) {
	for _, c := range []struct {
		n         int
		low, high float64
	}{{1, 1, 1}, {5, 1, 5}, {6, 1, 6}, {10, 2, 9}, {20, 6, 15}} { // from standard statistical tables
		var all []float64
		for i := range c.n {
			all = append(all, float64(c.n-i))
		}
		if median, low, high := Median(all); median != float64(c.n+1)/2 || low != c.low || high != c.high {
			t.Errorf("of 1 to %d: %v, %v to %v; want %v to %v", c.n, median, low, high, c.low, c.high)
		}
	}
}

// TestBench implements "make bench-dns".
func TestBench(t *testing.T) {
	if *rhumb == "" {
		t.Skip("takes minutes; run make bench-dns")
	}
	dir := t.TempDir()
	if err := os.Chmod(filepath.Dir(dir), 0o755); err != nil { // some servers drop privileges before reading their files
		t.Fatal(err)
	}
	o := Options{
		Programs: map[string]string{"rhumb": *rhumb}, Dir: dir, Database: *city, Clients: filepath.Join(dir, "clients"),
		Rounds: *rounds, Each: 2 * time.Second, Rate: 5000, Log: os.Stderr,
	}
	if *coredns != "" {
		o.Programs["coredns"] = *coredns
	}
	if *peers != "" {
		o.Only = strings.Split(*peers, ",")
	}
	if err := o.clients(); err != nil {
		t.Fatal(err)
	}
	results, err := Bench(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	if err := Write(os.Stdout, results, "gdnsd"); err != nil {
		t.Fatal(err)
	}
	for _, r := range results {
		if r.Wrong > 0 {
			t.Errorf("%s: %d wrong answers", r.Name, r.Wrong)
		}
	}
}

// clients writes 1,000 client networks that the database can locate, and generates the
// database if none was given.
func (o *Options) clients() error {
	const count = 1000
	var units []netip.Prefix
	if o.Database == "" {
		made, drawn, err := geotest.City(1, 100_000, count)
		if err != nil {
			return err
		}
		o.Database, units = filepath.Join(o.Dir, "city.mmdb"), drawn
		if err := os.WriteFile(o.Database, made, 0o644); err != nil {
			return err
		}
	} else {
		data, err := os.ReadFile(o.Database)
		if err != nil {
			return err
		}
		earth, err := geo.Open(data)
		if err != nil {
			return err
		}
		for random := rand.New(rand.NewPCG(1, 2)); len(units) < count; {
			addr := netip.AddrFrom4([4]byte{byte(1 + random.IntN(223)), byte(random.IntN(256)), byte(random.IntN(256)), 0})
			if found := earth.Locate(addr); found.Cell != core.UnknownCell {
				units = append(units, found.Unit)
			}
		}
	}
	var lines []string
	for _, u := range units {
		lines = append(lines, u.Addr().String())
	}
	return os.WriteFile(o.Clients, []byte(strings.Join(slices.Compact(lines), "\n")+"\n"), 0o644)
}
