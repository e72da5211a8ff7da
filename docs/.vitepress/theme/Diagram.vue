<script setup>
import { useData } from 'vitepress'
import { onMounted, ref, watch } from 'vue'
import { drawDiagram } from './mermaid.js'

const props = defineProps({ source: String })
const { isDark } = useData()
const svg = ref('')

async function draw() {
  svg.value = await drawDiagram(decodeURIComponent(props.source), isDark.value)
}

onMounted(draw)
watch(isDark, draw)
</script>

<template>
  <div class="diagram" v-html="svg" />
</template>
