package process

import "syscall"

// dieWithParent makes the kernel kill the child if this process dies.
func dieWithParent(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }
