// Symbols that code compiled for a newer glibc uses, and that glibc 2.31 lacks. scripts/package/build.py links this
// file into the packaged program.

#include <stdint.h>
#include <stdlib.h>
#include <unistd.h>

// Zero means that the process may have several threads.
char __libc_single_threaded = 0;

// For std::random_device of the C++ library.
uint32_t arc4random(void) {
    uint32_t value;
    if (getentropy(&value, sizeof value) != 0) {
        abort();
    }
    return value;
}
