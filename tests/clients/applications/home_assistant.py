"""Lets Home Assistant's recorder store a state for each line of the input, then reads and purges its history.

home_assistant.py URL FOLDER
"""

import asyncio
import datetime
import logging
import os
import sys

from homeassistant import bootstrap, config_entries, core, loader, setup
from homeassistant.components import recorder
from homeassistant.components.recorder import history, statistics, tasks
from homeassistant.helpers.recorder import async_initialize_recorder
from homeassistant.util.dt import utcnow

SENSOR = "sensor.boiler"


async def main(url, folder):
    hass = core.HomeAssistant(folder)
    hass.config.skip_pip = True
    loader.async_setup(hass)
    hass.config_entries = config_entries.ConfigEntries(hass, {})
    await bootstrap.async_load_base_functionality(hass)
    async_initialize_recorder(hass)
    assert await setup.async_setup_component(hass, "recorder", {"recorder": {"db_url": url, "commit_interval": 0}})
    assert await setup.async_setup_component(hass, "sensor", {})
    await hass.async_start()
    store, began, sent = recorder.get_instance(hass), utcnow(), []
    await store.async_recorder_ready.wait()

    async def settled():
        await hass.async_block_till_done()
        await hass.async_add_executor_job(store.block_till_done)

    async def stored():
        await settled()
        found = await store.async_add_executor_job(history.get_significant_states, hass, began, None, [SENSOR])
        return [one.state for one in found.get(SENSOR, [])]

    while line := await hass.async_add_executor_job(sys.stdin.readline):
        sent.append(line.strip())
        hass.states.async_set(SENSOR, sent[-1], {"state_class": "measurement", "unit_of_measurement": "W"})
        await settled()
        print("stored", flush=True)
    assert await stored() == sent

    now = utcnow()
    period = now.replace(minute=now.minute - now.minute % 5, second=0, microsecond=0)
    store.queue_task(tasks.StatisticsTask(period, False))
    await settled()
    arguments = hass, began - datetime.timedelta(hours=1), None, {SENSOR}, "5minute", None, {"max"}
    found = await store.async_add_executor_job(statistics.statistics_during_period, *arguments)
    assert found[SENSOR][-1]["max"] == float(sent[-1]), found

    await hass.services.async_call("recorder", "purge", {"keep_days": 0, "repack": True}, blocking=True)
    # A purge queues itself again after each batch.
    assert [await stored() for _ in range(10)][-1] == []
    await hass.async_stop()


logging.basicConfig(level=logging.WARNING)
try:
    asyncio.new_event_loop().run_until_complete(main(*sys.argv[1:]))
except Exception:
    logging.getLogger().exception("the recorder has failed")
    # Its thread would keep the process alive.
    os._exit(1)
