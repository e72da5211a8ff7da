<!-- The drawings above the landing page's three benefits. The text below each one says the same in words. -->
<script setup>
defineProps({ name: String })

const customers = {
  alice: ['done', 'done', 'done', 'active', 'waiting'],
  bob: ['done', 'retry', 'waiting', 'waiting', 'waiting'],
  carol: ['done', 'done', 'done', 'done', 'active'],
}
</script>

<template>
  <svg class="sketch" viewBox="0 0 340 160" aria-hidden="true">
    <g v-if="name === 'transaction'">
      <path d="M52 26H38V134H52" />
      <text x="62" y="26">BEGIN</text>
      <rect class="waiting" x="62" y="46" width="240" height="30" rx="6" />
      <text x="76" y="61">insert the order</text>
      <rect class="active" x="62" y="84" width="240" height="30" rx="6" />
      <text x="76" y="99">append order.placed</text>
      <text x="62" y="134">COMMIT</text>
    </g>
    <g v-else-if="name === 'order'">
      <g v-for="(states, customer, row) in customers" :key="customer" :transform="`translate(34 ${40 + row * 40})`">
        <text>{{ customer }}</text>
        <g v-for="(state, i) in states" :key="i" :transform="`translate(${76 + i * 44})`">
          <rect :class="state" x="-19" y="-15" width="38" height="30" rx="6" />
          <path v-if="state === 'done'" d="M-5 0l3.5 4L5-4" />
          <path v-else-if="state === 'retry'" d="M5 3A6 6 0 1 1 5-3M6-7v5H1" />
          <text v-else text-anchor="middle">{{ i + 1 }}</text>
        </g>
      </g>
    </g>
    <g v-else text-anchor="middle">
      <g v-for="n in 8" :key="n" :transform="`translate(${8 + n * 36} 80)`">
        <rect :class="n === 3 || n === 7 ? 'active' : 'done'" x="-15" y="-15" width="30" height="30" rx="6" />
        <text>{{ n }}</text>
      </g>
      <text x="260" y="26">billing</text>
      <path d="M260 40v18m-4-5l4 5 4-5" />
      <path d="M296 102v8q0 10-10 10H126q-10 0-10-10v-8m-4 5l4-5 4 5" />
      <text x="206" y="136">analytics replays</text>
    </g>
  </svg>
</template>

<style scoped>
.sketch {
  width: 100%;
  max-height: 180px;
  border-radius: 12px;
  background: var(--vp-c-bg-soft);
  font: 13px var(--vp-font-family-mono);
}

text {
  fill: var(--vp-c-text-1);
  dominant-baseline: central;
}

path {
  fill: none;
  stroke: var(--vp-c-text-2);
  stroke-width: 1.5;
  stroke-linecap: round;
  stroke-linejoin: round;
}

.done {
  fill: var(--vp-c-default-2);
}

.waiting {
  fill: var(--vp-c-bg);
  stroke: var(--vp-c-border);
}

.active {
  fill: var(--vp-c-brand-soft);
  stroke: var(--vp-c-brand-1);
}

.retry {
  fill: #eda20c40;
  stroke: #eda20c;
}
</style>
