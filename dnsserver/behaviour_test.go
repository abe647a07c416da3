package dnsserver

import (
	"bytes"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"reflect"
	"runtime"
	"strings"
	"testing"
)

var rewrite = flag.Bool("update", false, "write the table of CONFORMANCE.md")

// behaviour is a row of CONFORMANCE.md: a description, its RFC sections and the test that covers
// it.
type behaviour struct {
	what, rfc string
	test      func(*testing.T)
}

func behaviours() []behaviour {
	return []behaviour{
		{"the ID and question are echoed exactly, including letter case", "1035 4.1.1, 5452 9.1", TestCaseIsKept},
		{"malformed queries get FORMERR; responses and incomplete headers are dropped", "1035 4.1.1, 9619 4", TestMalformed},
		{"all 65,536 types get data, NODATA or a type-specific error", "3597 3, 8906 3.1.2", TestTypes},
		{"NXDOMAIN is only for names that are not configured; an empty non-terminal exists", "4592 2.2.2, 8020 3.1", TestRecords},
		{"negative answers include the SOA record, with its MINIMUM as TTL", "2308 3", TestRecords},
		{"a name outside of the zone, a zone transfer and a class other than IN are REFUSED, never referred upward", "1035 4.1.1, 5936 5", TestRecords},
		{"a wildcard at the closest encloser matches nonexistent names", "4592 3.3.1", TestRecords},
		{"an alias is answered by its CNAME", "1034 3.6.2", TestRecords},
		{"a name in a subzone gets a referral with glue, and its DS records or proof that there are none", "1034 4.3.2, 4035 3.1.4, 9824 3.4", TestDelegations},
		{"a name below a DNAME is answered by the DNAME and the CNAME that it implies", "6672 3.1, 5.3.1", TestDNAME},
		{"ANY is answered by one record set", "8482 4.1", TestRecords},
		{"HTTPS and SVCB list targets by priority, with ALPN, port and addresses", "9460 2.4.1, 7", TestRecords},
		{"SRV lists targets and includes their addresses", "2782", TestRecords},
		{"NS answers include glue, which is omitted first if the reply is too long", "1034 4.3.2, 2181 9", TestGlueIsLeftOutFirst},
		{"UDP replies fit the client's limit and 1,232 octets; truncation removes whole record sets and sets TC", "2181 9, 6891 6.2.3, 9715 3", TestTruncation},
		{"UDP amplification is at most 2.5x, 6x for lists of targets or name servers, and 9x when signed", "none", TestAmplification},
		{"NSID returns the server's identity", "5001 2.2", TestNSID},
		{"a valid client subnet is echoed with the answer's scope; an invalid one gets FORMERR", "7871 6, 7.2.1", TestClientSubnet},
		{"two client subnets are FORMERR", "none", TestTwoClientSubnetsAreRefused},
		{"without a client subnet, the source address is used", "7871 7.2.1", TestSourceAddressIsTheClient},
		{"server cookies are valid on all servers of the zone; an invalid length gets FORMERR", "7873 5.2, 9018 4", TestCookies},
		{"rotating the secret rejects no cookies", "9018 5", TestSecretRolls},
		{"UDP replies are rate limited; TCP and valid cookies are exempt", "7873 5.2.3", TestRate},
		{"PROXY protocol v2 is supported over UDP and TCP", "none", TestProxies},
		{"authenticated updates are applied; bad signatures get NOTAUTH and unsigned updates REFUSED", "2136 3, 8945 5.2, 5.3", TestUpdates},
		{"TCP gives the same answers as UDP and supports pipelining", "7766 5, 6.2.1.1", TestTCPPipelining},
		{"TCP replies may be sent out of order", "7766 7", TestTCPOutOfOrder},
		{"a TCP query may arrive one octet at a time", "7766 8", TestTCPOctetByOctet},
		{"idle connections are closed", "7766 6.2.3, 9210 4.2", TestTCPIdle},
		{"slow clients are disconnected without blocking others", "7766 6.2.3, 9210 4.2", TestTCPSlowSender},
		{"connections are limited per source and in total", "7766 10, 9210 4.2", TestTCPConnectionLimits},
		{"idle connections cannot lock out new clients", "9210 4.2", TestTCPManyIdle},
		{"with DO, every static or routed record set has a valid signature", "4035 3.1.1", TestSigned},
		{"NSEC records are safe for aggressive negative caching", "8198 5.1, 9824 3.2", TestNSECNeverDeniesExistingTypes},
		{"one NSEC record denies a name; queries with the CO bit get NXDOMAIN", "9824 3.1, 5.1", TestCompactAnswers},
		{"truncation removes a record set together with its signatures", "4035 3.1.1", TestTruncatedSignatures},
		{"signatures are renewed before expiry and after key changes", "4035 2.2, 6781 4.1", TestFastPathFollowsKeyChanges},
		{"a random-name flood gets SERVFAIL, never an unsigned denial", "4035 3.1.3", TestFloodOfNames},
		{"`delv` validates every name with the zone's key", "4035 5", TestDelv},
		{"Unbound resolves, validates and caches answers through a delegation", "4035 4, 7871 7.3", TestValidatingResolver},
	}
}

// TestTable checks that CONFORMANCE.md matches the tests. Run it with -update to regenerate the
// table.
func TestTable(t *testing.T) {
	const path, begin, end = "CONFORMANCE.md", "<!-- behaviours -->\n", "<!-- end of behaviours -->"
	var table strings.Builder
	table.WriteString("\n| Behavior | RFC, section | Test |\n|---|---|---|\n")
	sending := senders(t)
	row := func(what, rfc, test string) {
		if function, _, _ := strings.Cut(test, "/"); !sending[function] {
			t.Errorf("%s sends no message", test)
		}
		fmt.Fprintf(&table, "| %s | %s | `%s` |\n", what, rfc, test)
	}
	for _, b := range behaviours() {
		name := runtime.FuncForPC(reflect.ValueOf(b.test).Pointer()).Name()
		row(b.what, b.rfc, name[strings.LastIndex(name, ".")+1:])
	}
	for _, c := range compliances() {
		row(c.what, "8906 "+c.section, "TestRFC8906/"+c.name)
	}
	table.WriteString("\n")
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	from, to := bytes.Index(page, []byte(begin))+len(begin), bytes.Index(page, []byte(end))
	if from < len(begin) || to < from {
		t.Fatalf("%s has no table markers", path)
	}
	if string(page[from:to]) == table.String() {
		return
	}
	if !*rewrite {
		t.Fatalf("the table in %s is stale; run go test ./dnsserver -run TestTable -update", path)
	}
	if err := os.WriteFile(path, bytes.Join([][]byte{page[:from], []byte(table.String()), page[to:]}, nil), 0o600); err != nil {
		t.Fatal(err)
	}
}

// senders returns the tests that send messages to the server or its handler, directly or
// indirectly.
func senders(t *testing.T) map[string]bool {
	t.Helper()
	files, err := os.ReadDir(".")
	if err != nil {
		t.Fatal(err)
	}
	calls := map[string]map[string]bool{}
	for _, file := range files {
		if !strings.HasSuffix(file.Name(), "_test.go") {
			continue
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), file.Name(), nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range parsed.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok {
				continue
			}
			called := map[string]bool{}
			ast.Inspect(f, func(n ast.Node) bool {
				if call, ok := n.(*ast.CallExpr); ok {
					switch to := call.Fun.(type) {
					case *ast.Ident:
						called[to.Name] = true
					case *ast.SelectorExpr:
						called[to.Sel.Name] = true
					}
				}
				return true
			})
			calls[f.Name.Name] = called
		}
	}
	// These functions pass wire-format messages to a socket or the handler.
	sends := map[string]bool{"handle": true, "handleWith": true, "Exchange": true, "dial": true, "Dial": true, "Ask": true, "CommandContext": true}
	for grown := true; grown; {
		grown = false
		for name, called := range calls {
			for to := range called {
				if sends[to] && !sends[name] {
					sends[name], grown = true, true
				}
			}
		}
	}
	return sends
}
