import asyncio

import common
from channels_redis.core import RedisChannelLayer
from channels_redis.pubsub import RedisPubSubChannelLayer

CONFIG = common.documented("CHANNEL_LAYERS")["CHANNEL_LAYERS"]["default"]["CONFIG"]


async def main():
    for kind in RedisChannelLayer, RedisPubSubChannelLayer:
        sender, layers = kind(**CONFIG), [kind(**CONFIG) for _ in range(2)]
        channels = [await layer.new_channel() for layer in layers]
        for layer, channel in zip(layers, channels, strict=True):
            await layer.group_add("room", channel)
        waiting = [asyncio.create_task(layer.receive(one)) for layer, one in zip(layers, channels, strict=True)]
        await sender.group_send("room", {"type": "all"})
        assert await asyncio.gather(*waiting) == [{"type": "all"}] * 2
        for number in range(50):
            await sender.send(channels[0], {"type": "one", "number": number})
        assert [(await layers[0].receive(channels[0]))["number"] for _ in range(50)] == list(range(50))
        for layer in sender, *layers:
            await layer.flush()


asyncio.run(asyncio.wait_for(main(), 60))
