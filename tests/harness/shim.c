// What a chaos run does to a node from within: its wall clock is off, its disk is slow.
//
// It is preloaded into the node. The file that $CHAOS_ORDERS names holds two numbers, which may change at any time:
// by how many nanoseconds CLOCK_REALTIME is off, and how many microseconds fsync and fdatasync take longer.
// Monotonic time is left alone, as a step of NTP leaves it.
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

struct orders {
	_Atomic int64_t clock_off_ns;
	_Atomic int64_t sync_longer_us;
};

static struct orders none;
static struct orders *orders = &none;

__attribute__((constructor)) static void take_orders(void)
{
	const char *path = getenv("CHAOS_ORDERS");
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
	int failed = (int)syscall(SYS_clock_gettime, clock, now);
	if (failed || clock != CLOCK_REALTIME)
		return failed;
	const int64_t second = 1000000000;
	int64_t ns = now->tv_sec * second + now->tv_nsec + atomic_load(&orders->clock_off_ns);
	now->tv_sec = ns / second;
	now->tv_nsec = ns % second;
	return 0;
}

static void take_longer(void)
{
	int64_t us = atomic_load(&orders->sync_longer_us);
	if (us > 0)
		usleep((useconds_t)us);
}

int fsync(int file)
{
	take_longer();
	return (int)syscall(SYS_fsync, file);
}

int fdatasync(int file)
{
	take_longer();
	return (int)syscall(SYS_fdatasync, file);
}
