/* Preloaded into User-Mode Linux before 6.13, so that it runs on processors with AMX.
 *
 * It has room for 2,696 bytes of a process's extended registers.  The host's kernel gives it so many, but takes back
 * only the whole area, which AMX makes larger.  The guest never uses AMX, so the rest is zeros.
 */
#define _GNU_SOURCE
#include <cpuid.h>
#include <dlfcn.h>
#include <elf.h>
#include <string.h>
#include <sys/uio.h>

#define PTRACE_SETREGSET 0x4205

static long (*real)(int, int, void *, void *);
static char area[1 << 16];
static unsigned size;

__attribute__((constructor)) static void prepare(void) {
    unsigned ignored;
    real = dlsym(RTLD_NEXT, "ptrace");
    __get_cpuid_count(13, 0, &ignored, &size, &ignored, &ignored);
}

long ptrace(int request, int pid, void *address, void *data) {
    struct iovec *given = data;
    if (request != PTRACE_SETREGSET || address != (void *)NT_X86_XSTATE || given->iov_len >= size)
        return real(request, pid, address, data);
    memcpy(area, given->iov_base, given->iov_len);
    return real(request, pid, address, &(struct iovec){area, size});
}
