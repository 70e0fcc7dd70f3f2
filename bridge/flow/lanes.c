/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/flow/lanes.h"

#include <assert.h>

static bool is_first_of_lane(const bridge_place *place)
{
        const bridge_place *other = place->before;

        while (other && other->key != place->key)
                other = other->before;
        return !other;
}

bool bridge_lanes_enter(bridge_lanes *lanes, uint64_t key, bridge_place *place)
{
        bridge_place **last = &lanes->last[key % BRIDGE_LANE_BUCKETS];

        *place = (bridge_place){.key = key, .taken = true, .before = *last};
        if (*last)
                (*last)->behind = place;
        *last = place;
        lanes->places_n++;
        return is_first_of_lane(place);
}

bridge_place *bridge_lanes_leave(bridge_lanes *lanes, bridge_place *place)
{
        bridge_place *next = is_first_of_lane(place) ? place->behind : NULL;

        assert(place->taken);
        while (next && next->key != place->key)
                next = next->behind;
        if (place->before)
                place->before->behind = place->behind;
        *(place->behind ? &place->behind->before : &lanes->last[place->key % BRIDGE_LANE_BUCKETS]) =
                place->before;
        place->taken = false;
        lanes->places_n--;
        return next;
}
