// What a test does to a controller from within: its wall clock is off, its disk is slow, its name resolution is slow or fails.
//
// It is preloaded into the process. The file that $SHIM_ORDERS names holds `struct orders`, which shim.py may change at any
// time. Monotonic time is left alone, as a step of NTP leaves it.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <netdb.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

struct orders {
	_Atomic int64_t clock_off_ns;
	_Atomic int64_t sync_longer_us;
	_Atomic int64_t lookup_longer_us;
	_Atomic int64_t lookups_fail;
};

// A delay ends within this time when its order is taken back.
enum { DELAY_STEP_US = 10000 };

static struct orders none;
static struct orders *orders = &none;
static int (*real_clock_gettime)(clockid_t, struct timespec *);

__attribute__((constructor)) static void take_orders(void)
{
	real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
	const char *path = getenv("SHIM_ORDERS");
	int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
	if (file < 0)
		return;
	void *shared = mmap(NULL, sizeof *orders, PROT_READ, MAP_SHARED, file, 0);
	if (shared != MAP_FAILED)
		orders = shared;
	close(file);
}

int clock_gettime(clockid_t clock, struct timespec *now)
{
	// The constructor of another library can call this before `take_orders` has run.
	int failed = real_clock_gettime ? real_clock_gettime(clock, now) : (int)syscall(SYS_clock_gettime, clock, now);
	if (failed || clock != CLOCK_REALTIME)
		return failed;
	const int64_t second = 1000000000;
	int64_t ns = now->tv_sec * second + now->tv_nsec + atomic_load(&orders->clock_off_ns);
	now->tv_sec = ns / second;
	now->tv_nsec = ns % second;
	return 0;
}

static int64_t monotonic_us(void)
{
	struct timespec now;
	clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

static void delay(_Atomic int64_t *order_us)
{
	int64_t begin = monotonic_us(), left;
	while ((left = atomic_load(order_us) - (monotonic_us() - begin)) > 0)
		usleep((useconds_t)(left < DELAY_STEP_US ? left : DELAY_STEP_US));
}

int fsync(int file)
{
	delay(&orders->sync_longer_us);
	return (int)syscall(SYS_fsync, file);
}

int fdatasync(int file)
{
	delay(&orders->sync_longer_us);
	return (int)syscall(SYS_fdatasync, file);
}

// Resolves the names that `host_name` of shim.py makes: 10-77-0-11.test is 10.77.0.11. No name server is asked for them.
int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **result)
{
	unsigned char a, b, c, d;
	char address[sizeof "255.255.255.255"];
	int length = 0;
	if (name && sscanf(name, "%hhu-%hhu-%hhu-%hhu.test%n", &a, &b, &c, &d, &length) == 4 && length > 0) {
		delay(&orders->lookup_longer_us);
		if (atomic_load(&orders->lookups_fail))
			return EAI_AGAIN;
		snprintf(address, sizeof address, "%hhu.%hhu.%hhu.%hhu", a, b, c, d);
		name = address;
	}
	__typeof__(&getaddrinfo) real_getaddrinfo = dlsym(RTLD_NEXT, "getaddrinfo");
	return real_getaddrinfo(name, service, hints, result);
}
