/* Each disaster begins with healthy clusters and running applications. */
#include "disasters.h"

#include "cluster/features/backup_restore.h"
#include "cluster/features/feature.h"
#include "private.h"

enum { DISASTERS = 3, UNSYNCED_MS = 1200, REPLY_MS = 10 };

static char backup[16];    /* its directory; empty: there is none */
static uint64_t backup_ns; /* when it began */

static void pause_up_to(unsigned ms)
{
    world_sleep_ms(sched_below(ms));
}

static bool has_standby(void)
{
    return situation.other->state == SITE_UP;
}

static void move_applications(void)
{
    struct site *former = situation.production;

    applications_stop();
    situation.production = situation.other;
    situation.other = former;
    sched_note("the cluster of %s is to be production", situation.production->machines->name);
}

static void stop_gracefully(struct machine *m)
{
    if (!machine_stop(m, 30000000000u))
        world_fail("%s does not stop cleanly", m->name);
}

/* The only loss that needs no announcement (docs/operate/durability.md). */
static void cut_power(struct site *s)
{
    uint64_t from_ns = situation.begun_ns - UNSYNCED_MS * 1000000ull;

    site_stop(s, machine_cut_power);
    world_sleep_ms(REPLY_MS);
    if (s == situation.production && world.kv_ack != ACK_SYNCED)
        applications_allow_loss(from_ns, sched_now_ns());
}

static void restart(struct site *s)
{
    if (one_in(2))
        cut_power(s);
    else
        site_stop(s, machine_kill);
    site_start(s, false);
}

/* ---- planned changes ---- */

static void grow(void)
{
    struct site *s = situation.production;

    site_stop(s, one_in(2) ? stop_gracefully : machine_kill);
    applications_stop();
    site_configure(s, 3, false);
    site_start(s, true);
    if (one_in(3)) {
        pause_up_to(1500);
        restart(s);
    }
}

static void add_standby(void)
{
    char command[64];

    site_configure(situation.other, one_in(2) ? 1 : 3, false);
    site_start(situation.other, true);
    operator_repair();
    snprintf(command, sizeof(command), "link create dr 10.0.0.%u:9001", situation.production->machines->host);
    SETUP(operator_run(situation.other, command));
    if (one_in(4)) {
        pause_up_to(500);
        restart(one_in(2) ? situation.production : situation.other);
    }
}

static void take_backup(void)
{
    static unsigned count;

    snprintf(backup, sizeof(backup), "backup%u", ++count);
    backup_ns = sched_now_ns();
    SETUP(backup_write(backup));
}

static void switch_over(void)
{
    move_applications();
    SETUP(operator_run(situation.production, "link switchover dr"));
    if (one_in(2))
        restart(one_in(2) ? situation.production : situation.other);
}

static void begin_drill(void)
{
    SETUP(operator_run(situation.other, "link drill dr"));
    pause_up_to(1000);
}

/* ---- lost nodes ---- */

static void lose_disk(struct site *s, struct machine *m)
{
    (one_in(2) ? machine_kill : machine_cut_power)(m);
    machine_new_disk(m);
    site_note_lost(s, m);
}

/* At least one disk remains, but its node may have missed the last writes. */
static void lose_nodes_of(struct site *s)
{
    struct machine *lagging = one_in(3) ? site_survivor(s) : NULL;
    unsigned count = 1 + (unsigned)sched_below(s->size - 1);

    if (lagging != NULL) {
        machine_kill(lagging);
        pause_up_to(2000);
    }
    while (count-- > 0) {
        lose_disk(s, site_survivor(s));
        if (one_in(3))
            pause_up_to(1500);
    }
    if (one_in(3))
        restart(s);
    if (one_in(2) || s->lost_count + 1 == s->size)
        site_start(s, one_in(2));
}

static void lose_nodes(void)
{
    lose_nodes_of(situation.production);
}

static void lose_standby_nodes(void)
{
    lose_nodes_of(situation.other);
}

/* It returns with records that the cluster has given up, and may get those partitions again. */
static void give_up_too_early(void)
{
    struct site *s = situation.production;
    struct machine *m = site_survivor(s);

    machine_kill(m);
    site_note_lost(s, m);
    world_sleep_ms(2000);
    operator_restore_writes(s);
    pause_up_to(1000);
    site_take_inventory(s);
    machine_start(m);
}

static void use_stale_disk(void)
{
    struct site *s = situation.production;
    struct machine *m = site_survivor(s);

    machine_kill(m);
    machine_keep_disk(m);
    machine_start(m);
    operator_repair();
    machine_kill(m);
    machine_old_disk(m);
    site_note_lost(s, m);
    s->stale = m;
    machine_start(m);
}

/* ---- lost clusters ---- */

static void lose_standby(void)
{
    site_destroy(situation.other);
    if (one_in(2))
        restart(situation.production);
}

static void interrupt_promotion(void)
{
    enum { BEFORE_END_MS = 15 }; /* a promotion checks its logs after 20 ms */

    mem_free(resp_verb_or_error(site_survivor(situation.production)->name, "GOMSG link promote dr --force",
                                BEFORE_END_MS, NULL));
    restart(situation.production);
}

static void lose_source(void)
{
    struct site *source = situation.production;

    if (source->size > 1 && one_in(2)) {
        machine_kill(site_survivor(source));
        pause_up_to(4000);
    }
    if (one_in(4))
        (void)operator_run(situation.other, "link drill dr");
    if (one_in(3)) {
        site_destroy(source);
    } else {
        site_stop(source, one_in(2) ? machine_kill : machine_cut_power);
        source->state = SITE_UNREACHABLE;
    }
    move_applications();
    if (situation.production->size > 1 && one_in(2))
        lose_nodes();
    else if (one_in(3))
        interrupt_promotion();
    operator_repair();
    if (source->state == SITE_EMPTY)
        return;
    applications_start();
    if (source->size > 1 && one_in(3)) {
        struct machine *m = &source->machines[sched_below(source->size)];

        machine_new_disk(m);
        site_note_lost(source, m);
    }
    site_start(source, false);
}

/* A standby must then follow the restored cluster. */
static void restore(void)
{
    struct site *s = situation.production;
    bool standalone = !has_standby() && one_in(2);

    if (backup[0] == '\0')
        take_backup();
    if (has_standby() && one_in(4))
        begin_drill();
    site_destroy(s);
    applications_stop();
    applications_allow_loss(backup_ns, sched_now_ns());
    site_configure(s, standalone ? 1 : 3, standalone);
    backup_restore_to(backup, s->machines);
    site_start(s, true);
}

static void roll_source_back(void)
{
    struct site *source = situation.production;

    cut_power(source); /* a start from the copies is a new boot anyway */
    FOR_MACHINES (m, source) {
        machine_keep_disk(m);
    }
    site_start(source, true);
    operator_repair();
    if (one_in(3))
        begin_drill();
    site_stop(source, machine_kill);
    situation.rolled_back_ns = sched_now_ns();
    FOR_MACHINES (m, source) {
        machine_old_disk(m);
    }
    site_start(source, true);
    pause_up_to(2000);
    if (one_in(2))
        move_applications();
}

static void disturb_drill(void)
{
    begin_drill();
    if (one_in(3)) {
        SETUP(operator_run(situation.production, "link delete dr"));
    } else if (situation.other->size > 1 && one_in(2)) {
        lose_standby_nodes();
    } else {
        restart(one_in(2) ? situation.production : situation.other);
    }
}

/* ---- interrupted and mistaken commands ---- */

/* Returns shortly after the source is demoted. */
static void begin_switchover(void)
{
    enum { POLL_MS = 10, POLLS_MAX = 200 };
    bool changed = false;

    mem_free(
        resp_verb_or_error(site_survivor(situation.other)->name, "GOMSG link switchover dr", POLL_MS, NULL));
    for (unsigned i = 0; !changed && i < POLLS_MAX; i++) {
        json_t *rows = node_ask(site_survivor(situation.production), "GOMSG link list");

        changed = strcmp(json_text(json_array_get(rows, 0), "role"), "source") != 0;
        json_decref(rows);
        pause_up_to(POLL_MS);
    }
}

static void interrupt_switchover(void)
{
    applications_stop();
    begin_switchover();
    if (one_in(2))
        move_applications();
    site_destroy(situation.other);
}

static bool reports_divergence(struct site *s)
{
    json_t *rows = node_ask(site_survivor(s), "GOMSG link list");
    bool diverged = strcmp(json_text(json_array_get(rows, 0), "state"), "diverged") == 0;

    json_decref(rows);
    return diverged;
}

static void check_refuses_writes(struct site *s)
{
    enum { PROBE_MS = 1000 };

    FOR_MACHINES (m, s) {
        char *reply = resp_verb_or_error(m->name, "INCRBYFLOAT replaced 1", PROBE_MS, NULL);
        char *created = resp_verb_or_error(m->name, "GOMSG vhost add replaced", PROBE_MS, NULL);

        if (reply != NULL || created != NULL)
            world_fail("%s acknowledges a write after it has learned of the promotion", m->name);
    }
}

static void promote_by_mistake(void)
{
    bool learned;

    applications_stop(); /* they treat a standby's refusals as violations */
    SETUP(node_command(site_survivor(situation.other), "GOMSG link promote dr --force"));
    pause_up_to(2000);
    applications_place_order();
    learned = reports_divergence(situation.production);
    if (one_in(2))
        restart(situation.production);
    if (learned)
        check_refuses_writes(situation.production);
}

/* ---- the run ---- */

enum { ONE_NODE = 1, SEVERAL_NODES = 2, CAN_LINK = 4, STANDBY = 8, SEVERAL_STANDBY_NODES = 16 };

static const struct disaster {
    const char *name;
    void (*run)(void);
    unsigned needs, weight;
} disasters[] = {
    {"grow", grow, ONE_NODE, 6},
    {"link", add_standby, CAN_LINK, 3},
    {"switchover", switch_over, STANDBY, 1},
    {"interrupted switchover", interrupt_switchover, STANDBY, 2},
    {"mistaken promotion", promote_by_mistake, STANDBY, 1},
    {"drill", disturb_drill, STANDBY, 2},
    {"lost nodes", lose_nodes, SEVERAL_NODES, 4},
    {"returning node", give_up_too_early, SEVERAL_NODES, 1},
    {"stale disk", use_stale_disk, SEVERAL_NODES, 1},
    {"lost standby nodes", lose_standby_nodes, SEVERAL_STANDBY_NODES, 2},
    {"lost standby", lose_standby, STANDBY, 1},
    {"lost source", lose_source, STANDBY, 4},
    {"rollback", roll_source_back, STANDBY, 2},
    {"restore", restore, 0, 2},
};

static unsigned conditions(void)
{
    unsigned nodes = situation.production->size == 1 ? ONE_NODE : SEVERAL_NODES;

    if (has_standby())
        return nodes | STANDBY | (situation.other->size > 1 ? SEVERAL_STANDBY_NODES : 0);
    return nodes | (situation.production->seeds[0] != '\0' ? CAN_LINK : 0);
}

/* If none of --faults is possible, another may make it so. */
static const struct disaster *draw_disaster(const char *names)
{
    const struct disaster *drawn = NULL;
    unsigned total = 0;

    for (const struct disaster *d = disasters; d < disasters + ARRAY_LEN(disasters); d++) {
        if ((d->needs & ~conditions()) != 0 || (names != NULL && !world_listed(names, d->name)))
            continue;
        total += d->weight;
        if (sched_below(total) < d->weight)
            drawn = d;
    }
    return drawn != NULL ? drawn : draw_disaster(NULL);
}

/* New machines may arrive only after the others have been repaired. */
static void repair_and_verify(void)
{
    do
        operator_repair();
    while (site_start(situation.production, true) + (has_standby() ? site_start(situation.other, true) : 0) !=
           0);
    applications_verify();
    site_take_inventory(situation.production);
    site_take_inventory(situation.other);
    situation.rolled_back_ns = 0;
}

static void set_up(void)
{
    static const unsigned sizes[] = {1, 1, 3, 3, 3, 3, 3, MACHINES_MAX};
    unsigned size = sizes[sched_below(ARRAY_LEN(sizes))];

    world.partitions = 2;
    world.kv_ack = one_in(2) ? ACK_QUORUM : ACK_SYNCED;
    sched_note("this run has %u nodes and ack level %s", size, ack_level_name(world.kv_ack));
    net_begin();
    net_place(0, CLIENT_HOST);
    sites_init();
    site_configure(situation.production, size, size == 1);
    site_start(situation.production, true);
    operator_repair();
    applications_init(one_in(2));
    situation.begun_ns = sched_now_ns();
    if (size == 3 && !one_in(3))
        add_standby();
    repair_and_verify();
}

void disasters_run(void)
{
    set_up();
    for (unsigned i = 0; i < DISASTERS; i++) {
        const struct disaster *d = draw_disaster(world.faults);

        applications_start();
        if (one_in(4))
            take_backup();
        pause_up_to(500);
        sched_note("disaster: %s", d->name);
        situation.begun_ns = sched_now_ns();
        d->run();
        repair_and_verify();
    }
    site_stop(situation.production, machine_kill);
    site_stop(situation.other, machine_kill);
    world.machines = 0; /* world_end has none to remove */
}
