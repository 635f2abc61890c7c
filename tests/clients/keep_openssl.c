// Preloaded into the sync clients of Nextcloud and ownCloud. They return from `main` while Qt's network thread may still be
// in the handshake of a spare connection. OpenSSL 3 frees its state at exit, and that thread then crashes after a
// successful sync. This library tells OpenSSL to leave its state to the operating system.

#include <stddef.h>
#include <stdint.h>

// From <openssl/crypto.h>, which need not be installed.
#define OPENSSL_INIT_NO_ATEXIT 0x00080000
int OPENSSL_init_crypto(uint64_t options, const void *settings);

__attribute__((constructor)) static void keep_openssl(void) {
    OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL);
}
