// Package abuse tests a gateway against hostile clients over raw TCP: slow clients, frame
// and connection floods, and endless or malformed bodies. During each attack a normal
// client and a long stream must be unaffected.
//
// By default the tests run at small scale against an in-process gateway. With -heavy
// ("make suite NAME=abuse") they run at full scale against an agent process and print its peak
// memory and CPU time.
package abuse
