import asyncio

import redis
from channels_redis.core import RedisChannelLayer
from channels_redis.pubsub import RedisPubSubChannelLayer
from server import OTHER_URL, PATIENCE, URL, eventually, expect, run


async def chat(layer, is_ready):
    receiver, sender = layer(hosts=[URL]), layer(hosts=[OTHER_URL])
    channel = await receiver.new_channel()
    await receiver.group_add("room", channel)
    await asyncio.to_thread(eventually, is_ready)

    message = {"type": "chat.message", "text": "hello"}
    await sender.group_send("room", message)
    expect(await asyncio.wait_for(receiver.receive(channel), PATIENCE), message)


def core():
    asyncio.run(chat(RedisChannelLayer, lambda: True))


def pubsub():
    asyncio.run(chat(RedisPubSubChannelLayer, lambda: redis.from_url(URL).pubsub_channels("*room")))


run(globals())
